package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/fork"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/sentkeys"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
)

// ErrForked is returned when a recovery would replace an intact log by another history.
var ErrForked = errors.New("this log is intact and agrees with its anchor, but the copy has another history, so replacing the log would forget its sends")

var errNoFork = errors.New("the log has not forked from any backup that this node can read; effectd doctor reports the next step")

// forkSource is what the log records as the source of a recovery that keeps one side of a fork.
const forkSource = "forked log"

// KeepFork ends a fork in favor of this directory's log. It records the other copy's sends as already
// sent, and a gap from where the histories part, because that copy may have sent more after its last
// backup. The other history stays in the backup as an older generation.
func KeepFork(ctx context.Context, opts site.Options) (Recovered, error) {
	if _, err := home.Open(opts.Data, opts.Config); err != nil {
		return Recovered{}, err
	}
	o := RecoverOptions{Options: opts, From: forkSource, AcceptLoss: true}
	if opts.NATSURL == "" {
		o.Entries = func(context.Context, func(events.Stored) error) error { return nil }
	}
	return Recover(ctx, o)
}

// checkNotReplacing returns [ErrForked] if the entries that have been recovered diverge from the old
// log, and that log is intact.
func (rec *recovery) checkNotReplacing(ctx context.Context, old eventlog.Log, oldEnd uint64) error {
	seq := min(rec.Last, oldEnd)
	if seq == 0 {
		return nil
	}
	before, oldErr := eventlog.Seen(ctx, old, seq)
	after, newErr := eventlog.Seen(ctx, rec.log, seq)
	diverges := oldErr == nil && newErr == nil && before.SHA256 != after.SHA256
	if diverges && rec.isIntactToAnchor(ctx, old) {
		return ErrForked
	}
	return nil
}

func (rec *recovery) isIntactToAnchor(ctx context.Context, log eventlog.Log) (isIntact bool) {
	err := site.ForEachEntry(ctx, log, 1, rec.anchor.Seq, func(s events.Stored) (bool, error) {
		isIntact = s.SHA256 == rec.anchor.SHA256
		return !isIntact, nil
	})
	return err == nil && isIntact
}

// readOtherSide collects the keys of the sends in a forked backup that the recovery gives up. Only
// [KeepFork] depends on them, because the gap covers those sends too.
func (rec *recovery) readOtherSide(ctx context.Context) error {
	f, err := fork.Find(ctx, rec.log, rec.compared.Conflicts)
	if f != nil {
		rec.otherSends = f.Other.Sends()
		rec.otherKeys, err = f.Other.Keys(ctx)
	}
	switch {
	case rec.from != forkSource:
		if err != nil {
			rec.otherSends, rec.otherKeys = 0, nil
		}
		return nil
	case err != nil:
		return err
	case !slices.Contains(rec.compared.Contained, rec.anchor):
		return incompleteError{errors.New("this copy cannot be kept, because its log cannot be read up to its anchor")}
	case f == nil:
		return errNoFork
	}
	return nil
}

// listAlreadySent returns the commands that record the other side's keys.
func (rec *recovery) listAlreadySent() (all []aggregate.Command) {
	distinct := func(keys []string) []string { return slices.Compact(slices.Sorted(slices.Values(keys))) }
	for _, o := range slices.Sorted(maps.Keys(rec.otherKeys)) {
		keys := rec.otherKeys[o]
		c := aggregate.RecordAlreadySent{Operation: o, IdempotencyKeys: distinct(keys.Idempotency), BusinessKeys: distinct(keys.Business)}
		for _, part := range c.Split(rec.audit.State().Head().Limits) {
			all = append(all, part)
		}
	}
	return all
}

// RetiredFork describes a copy of a ledger that has been given up.
type RetiredFork struct {
	// Shared is the last entry that both histories have, and Sends counts this copy's sends after it.
	Shared uint64 `json:"shared"`
	Sends  int    `json:"sends"`
	// Lists has the keys of those sends, which the other copy must record as already sent.
	Lists []SentKeyList `json:"lists,omitzero"`
	// KeysDiscarded is set if this copy was given keys that it never logged. Lists does not have them.
	KeysDiscarded bool `json:"keys_discarded,omitzero"`
}

// A SentKeyList is a file of one operation's idempotency keys and business keys. It begins with a key
// that the other copy has, if there is one, because that copy would otherwise refuse the file.
type SentKeyList struct {
	Operation events.OperationName `json:"operation"`
	File      string               `json:"file"`
	Keys      []string             `json:"keys"` // the lines of the file
}

// RetireFork ends a fork in favor of the other copy. The directory can still be read, but its node
// never starts again. Neither log is changed, and the call can be repeated.
func RetireFork(ctx context.Context, opts site.Options) (r RetiredFork, err error) {
	n, err := requestOffline(ctx, opts)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	f, err := n.findFork(ctx)
	if f == nil {
		return r, cmp.Or(err, errNoFork)
	}
	h := n.dir.Home
	r.Shared, r.Sends, r.KeysDiscarded = f.Shared, f.Own.Sends(), h.UnloggedKeys() != nil
	if r.Lists, err = listOwnKeys(ctx, f, h.Dir()); err != nil {
		return r, err
	}
	for _, l := range r.Lists {
		if err := atomicfile.Write(l.File, []byte(strings.Join(l.Keys, "\n")+"\n"), 0o600); err != nil {
			return r, err
		}
	}
	if err := h.Leave(home.Moved{LedgerID: h.LedgerID(), To: "the copy that writes to the backup in " + f.Backup, At: site.Now().Wall}); err != nil {
		return r, err
	}
	// A confirmation that is still pending would count as the ledger's return to this directory.
	return r, h.Settle(n.dir.Config, nil)
}

func (n *offlineNode) findFork(ctx context.Context) (*fork.Fork, error) {
	memory, err := marks.LoadMemory(n.dir.Home.Dir())
	if err != nil {
		return nil, err
	}
	log, err := n.openLog(ctx)
	if err != nil {
		return nil, err
	}
	s := trust.SourcesOf(n.dir, memory)
	s.Log = log
	e, err := trust.Gather(ctx, s)
	if err != nil {
		return nil, err
	}
	return fork.Find(ctx, log, e.Conflicts)
}

func listOwnKeys(ctx context.Context, f *fork.Fork, dir string) (all []SentKeyList, err error) {
	own, err := f.Own.Keys(ctx)
	if err != nil || len(own) == 0 {
		return nil, err
	}
	known, err := f.Other.LastSuccesses(ctx)
	if err != nil {
		return nil, err
	}
	for _, o := range slices.Sorted(maps.Keys(own)) {
		lines := sentkeys.Lines(slices.Concat(known[o].Idempotency, own[o].Idempotency), own[o].Business)
		all = append(all, SentKeyList{Operation: o, File: filepath.Join(dir, fmt.Sprintf("sent-%s-keys.txt", o)), Keys: lines})
	}
	return all, nil
}
