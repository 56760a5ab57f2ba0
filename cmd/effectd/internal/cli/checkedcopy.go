package cli

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// CheckedSourceFlags select the log for a command that prints events. An altered entry may be
// noticed only at a later one, so such a command checks a copy to its end before it prints
// anything.
type CheckedSourceFlags struct {
	LogSourceFlags
	Head string `placeholder:"FILE|latest" help:"Check the export or backup against a signed head: a file that contains one, such as a witness's state file, or \"latest\"."`
	Key  string `placeholder:"KEY" help:"The ledger's public key for --head, as printed by \"effectd keys\" (default: the key in the data directory)."`
}

// IsCopy reports whether the source is an export or a backup.
func (s *LogSourceFlags) IsCopy() bool { return s.Export != "" || s.Backup != "" }

// ValidateSource refuses the flags that would otherwise be ignored.
func (s *CheckedSourceFlags) ValidateSource() error {
	if !s.IsCopy() && s.Head+s.Key != "" {
		return clierr.Usage("--head and --key require --export or --backup", "to check a ledger against a signed head, run effectd verify with these flags")
	}
	return nil
}

const adviceForHeadFile = "the ledger's owner can write a head file with: effectd witness --key KEY --state FILE --once"

// LoadSignedHead returns the head in a file, or the ledger's latest one, if the key has signed it.
func (t *Target) LoadSignedHead(e *Env, flag, name, key, anchorDir string) (head checkpoint.Head, err error) {
	keys, err := verify.Keys(key, t.Resolver())
	if err != nil {
		return head, err
	}
	var signed wire.Consistency
	if name == "latest" {
		signed, err = verify.LatestHead(e.Ctx, t.Resolver(), anchorDir)
	} else {
		signed, err = verify.ReadHead(e.ResolvePath(name))
	}
	if errors.Is(err, home.ErrNotLedger) {
		return head, clierr.Hint(fmt.Errorf("%s latest requires the ledger: %w", flag, err),
			"specify the ledger with --data or --nats, or give --head a file; %s", adviceForHeadFile)
	}
	if err != nil {
		return head, fmt.Errorf("%s: %w", flag, err)
	}
	if head, err = verify.OpenHead(signed, keys); err != nil {
		return head, clierr.Hint(fmt.Errorf("%s: %w", flag, err), "%s. Pass it to --key for later heads, and keep the old key for earlier ones",
			verify.AdviceAfterRestore)
	}
	return head, nil
}

// loadExpectation returns what the flags tell about the copy: a signed head, only its ledger, or
// nothing.
func (s *CheckedSourceFlags) loadExpectation(e *Env) (checkpoint.Head, error) {
	if s.Head != "" {
		return s.LoadSignedHead(e, "--head", s.Head, s.Key, "")
	}
	if s.Key == "" {
		return checkpoint.Head{}, nil
	}
	keys, err := verify.Keys(s.Key, s.Resolver())
	if err != nil {
		return checkpoint.Head{}, err
	}
	return checkpoint.Head{LedgerID: keys[0].Ledger}, nil
}

// CheckCopy audits the whole copy, and returns the state at its end. The entries that it passes to
// `visit` can be trusted only if it succeeds.
func (s *CheckedSourceFlags) CheckCopy(e *Env, visit func(*events.Stored) error) (replay.Moment, error) {
	head, err := s.loadExpectation(e)
	if err != nil {
		return replay.Moment{}, err
	}
	end, err := s.auditCopy(e, head, visit)
	if err == nil {
		s.noteExtentOfCopy(e, end, head)
	}
	return end, err
}

func (s *CheckedSourceFlags) auditCopy(e *Env, head checkpoint.Head, visit func(*events.Stored) error) (replay.Moment, error) {
	a := newAudit(e)
	err := s.Read(e, "verify", func(entry *events.Stored) (bool, error) {
		if err := compareWithHead(entry, head); err != nil {
			return false, err
		}
		if err := auditEntry(a, entry); err != nil {
			return false, err
		}
		return true, visit(entry)
	})
	if err == nil && a.Seq() < head.Position.Seq {
		err = &eventlog.Distrust{Seq: a.Seq() + 1, Reason: "the entry is missing: the copy ends before it, but the signed head is for position " + head.Position.String()}
	}
	if err != nil {
		return replay.Moment{}, s.explainRefusedCopy(err)
	}
	return replay.Moment{State: a.State(), Time: a.State().Head().Time}, nil
}

// compareWithHead checks one entry, whose digest covers all earlier ones through the hash chain.
func compareWithHead(entry *events.Stored, head checkpoint.Head) error {
	switch {
	case head.LedgerID != "" && entry.LedgerID != head.LedgerID:
		return &eventlog.Distrust{Seq: entry.Seq, Reason: fmt.Sprintf("the entry belongs to the ledger %s, but the key to %s", entry.LedgerID, head.LedgerID)}
	case entry.Seq == head.Position.Seq && entry.SHA256 != head.Entry:
		return &eventlog.Distrust{Seq: entry.Seq, Reason: "the copy differs from the signed head at or before this entry"}
	}
	return nil
}

func (s *CheckedSourceFlags) explainRefusedCopy(err error) error {
	damage, isDamage := errors.AsType[*eventlog.Distrust](err)
	if !isDamage || damage.Newer {
		return err
	}
	return clierr.Hint(err, "nothing is shown, because the copy cannot be verified; use an unmodified copy of this ledger's log that begins at entry 1, exported without --from or --tenant")
}

// noteExtentOfCopy tells what the check cannot prove: a copy that was cut between two entries is
// valid.
func (s *CheckedSourceFlags) noteExtentOfCopy(e *Env, end replay.Moment, head checkpoint.Head) {
	extent := fmt.Sprintf("the copy ends at position %s, of %s, and breaks no rule", end.Position(), display.Time(end.Time))
	switch {
	case head.Size == 0:
		e.Note("note: %s; it has no signature, so only --head with --key can show that it is authentic and not cut short", extent)
	case head.Position.Less(end.Position()):
		e.Note("note: %s; the signed head covers it only up to position %s", extent, head.Position)
	default:
		e.Note("note: %s; the signed head covers all of it", extent)
	}
	if s.Head == "" && s.Key != "" {
		e.Note("warning: without --head, the key shows only that the copy names that ledger, which a forgery can also do; %s", adviceForHeadFile)
	}
}

// SpoolCopy checks the copy, and returns the entries that the query needs, and the last position.
// It fails if the copy lacks the chosen effect or run.
func (s *CheckedSourceFlags) SpoolCopy(e *Env, q *EventQuery) (*logsource.Spool, events.Position, error) {
	if err := s.resolveEffect(e, q.Choice); err != nil {
		return nil, events.Position{}, err
	}
	spool, err := logsource.NewSpool()
	if err != nil {
		return nil, events.Position{}, verify.HintScratchSpace(err)
	}
	e.AddCleanup(spool.Close)
	end, err := s.CheckCopy(e, func(entry *events.Stored) error {
		if !q.needs(entry) {
			return nil
		}
		return verify.HintScratchSpace(spool.Add(entry))
	})
	if err != nil {
		return nil, events.Position{}, err
	}
	if q.Choice.isMissing() {
		return nil, events.Position{}, q.Choice.NotFound(end.State, true)
	}
	return spool, end.Position(), q.CheckBounds(end.Position().Seq)
}

// resolveEffect finds the ID of an effect that is named by its key or its intent.
func (s *CheckedSourceFlags) resolveEffect(e *Env, choice *EffectChoice) error {
	if !choice.IsIndirect() {
		return nil
	}
	finder, err := s.NewAttemptFinder(e, choice)
	if err != nil {
		return err
	}
	end, err := s.auditCopy(e, checkpoint.Head{}, func(entry *events.Stored) error {
		finder.Add(entry)
		return nil
	})
	if err != nil {
		return err
	}
	attempts, err := finder.Attempts(end)
	if err != nil {
		return err
	}
	choice.Effect = string(attempts[0])
	return nil
}
