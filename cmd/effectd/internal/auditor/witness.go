package auditor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// WitnessCmd runs a [checkpoint.Witness] that persists its state in a file.
type WitnessCmd struct {
	cli.Target
	Key   string        `required:"" placeholder:"KEY" help:"The ledger's public key, as printed by \"effectd keys\"."`
	State string        `required:"" placeholder:"FILE" type:"path" help:"File that stores the last accepted head. Keep it on the witness's machine."`
	Once  bool          `help:"Check once and exit."`
	Every time.Duration `default:"10s" help:"Polling interval."`
}

// A WitnessResult is the result of polling the ledger once for its latest signed head.
type WitnessResult struct {
	Verdict checkpoint.Verdict `json:"verdict"`
	Size    int64              `json:"size"` // the number of events in the signed head
	// Before is the number of events in the previously accepted head.
	Before   int64           `json:"before"`
	Position events.Position `json:"position"`
	Time     events.Instant  `json:"time"`
	Says     string          `json:"says,omitzero"` // describes the contradiction, if one was found
}

// Run implements the command.
func (c *WitnessCmd) Run(e *cli.Env) error {
	key, err := verify.ParseKey(c.Key)
	if err != nil {
		return err
	}
	if _, err := c.load(key); err != nil {
		return err
	}
	for {
		err := c.poll(e, key)
		if _, isContradicted := errors.AsType[cli.ExitStatus](err); c.Once || isContradicted {
			return err
		}
		if err != nil { // keep polling while the ledger is unavailable
			e.Note("effectd: %s", cli.Sanitize(err.Error()))
		}
		if !wait.For(e.Ctx, c.Every) {
			return nil
		}
	}
}

// load restores the witness from its state file, or returns a new witness if the file does not
// exist.
func (c *WitnessCmd) load(key checkpoint.Verifier) (checkpoint.Witness, error) {
	stored, err := verify.ReadHead(c.State)
	if errors.Is(err, os.ErrNotExist) {
		return checkpoint.NewWitness(key), nil
	}
	if err != nil {
		return checkpoint.Witness{}, fmt.Errorf("--state: %w", err)
	}
	w, err := checkpoint.ResumeWitness(key, stored)
	if err != nil {
		return w, clierr.Hint(fmt.Errorf("--state: %s: %w", c.State, err), "if the owner gave you this key after a restore of the ledger, "+
			"keep the file with the old key, and pass a new file to --state; otherwise check --key, or restore the file from a backup, because "+
			"the witness cannot detect changes to earlier history without it")
	}
	return w, nil
}

// poll fetches the latest head, and stores it if it is consistent with the last accepted head.
func (c *WitnessCmd) poll(e *cli.Env, key checkpoint.Verifier) error {
	w, err := c.load(key)
	if err != nil {
		return err
	}
	var reply wire.Consistency
	err = c.Call(e, events.RoleAuditor, func(ctx context.Context, l *client.Client) (err error) {
		reply, err = l.Consistency(ctx, w.Request())
		return err
	})
	if err != nil {
		return err
	}
	d := w.Check(reply)
	found := WitnessResult{Verdict: d.Verdict, Size: d.Head.Size, Before: w.Request().Size, Position: d.Head.Position, Time: d.Head.Time}
	if d.Err != nil {
		found.Says = d.Err.Error()
		return c.saveContradiction(e, found, reply.Head, d.Head.LedgerID != "")
	}
	if d.MustStore {
		if err := verify.SaveHead(c.State, reply); err != nil {
			return fmt.Errorf("--state: %w", err)
		}
	}
	if d.KeyChanged {
		e.Note("effectd: the ledger has switched to a new signing key, endorsed by the previous key: %s", d.Next.Key())
	}
	printWitnessResult(e, found)
	return nil
}

// saveContradiction saves a signed head that contradicts the accepted head. If its signature is
// valid, the two heads prove that the ledger signed two different histories.
func (c *WitnessCmd) saveContradiction(e *cli.Env, found WitnessResult, signed string, isSignatureValid bool) error {
	printWitnessResult(e, found)
	if err := atomicfile.Write(c.State+".refused", []byte(signed), 0o600); err != nil {
		return fmt.Errorf("save the conflicting head: %w", err)
	}
	e.Note("  → %s was not changed, and the rejected head was saved to %s.refused", c.State, c.State)
	if !isSignatureValid {
		e.Note("  → %s. Then keep the old key and %s, and start the witness with the new key and a new file for --state", verify.AdviceAfterRestore, c.State)
	}
	if found.Before > 0 {
		e.Note("  → verify the log against the last accepted head, then repeat with --backup or --export to verify a backup: %s",
			e.Suggest(hint.New("verify", "--key %s --head %s", c.Key, c.State)))
	}
	return cli.ExitRefused
}

func printWitnessResult(e *cli.Env, w WitnessResult) {
	if e.JSON {
		e.PrintJSON(w)
		return
	}
	if w.Says != "" {
		e.Printf("%s  CONTRADICTED: %s", display.Time(events.InstantOf(e.Now())), cli.Sanitize(w.Says))
		return
	}
	verdicts := map[checkpoint.Verdict]string{checkpoint.VerdictFirst: "accepted as the first head", checkpoint.VerdictSame: "unchanged", checkpoint.VerdictContinues: "consistent with the previous " + words.Number(w.Before) + " events"}
	e.Printf("%s  %s events up to %s, %s", display.Time(events.InstantOf(e.Now())), words.Number(w.Size), w.Position, verdicts[w.Verdict])
}
