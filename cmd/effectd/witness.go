package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// witnessCmd runs a [checkpoint.Witness] whose state is a file.
type witnessCmd struct {
	target
	Key   string        `required:"" placeholder:"KEY" help:"The ledger's public key, from its owner: effectd keys."`
	State string        `required:"" placeholder:"FILE" type:"path" help:"File with the last head that was accepted. Keep it on this machine."`
	Once  bool          `help:"Look once, and end."`
	Every time.Duration `default:"10s" help:"How often to look."`
}

// witnessed is the result of one poll.
type witnessed struct {
	Verdict  checkpoint.Verdict `json:"verdict"`
	Size     int64              `json:"size"`   // events that the ledger signed
	Before   int64              `json:"before"` // events that were accepted
	Position events.Position    `json:"position"`
	Time     events.Instant     `json:"time"`
	Says     string             `json:"says,omitzero"` // what contradicts
}

// Run implements the command.
func (c *witnessCmd) Run(e *env) error {
	key, err := checkpoint.ParseVerifier(c.Key)
	if err != nil {
		return clierr.Usage("--key: "+err.Error(), "effectd keys --ledger, where the ledger is")
	}
	if _, err := c.load(key); err != nil {
		return err
	}
	for {
		err := c.poll(e, key)
		var contradicted exit
		if c.Once || errors.As(err, &contradicted) {
			return err
		}
		if err != nil { // a witness outlasts outages of the ledger
			e.note("effectd: %s", plain(err.Error()))
		}
		select {
		case <-e.ctx.Done():
			return nil
		case <-time.After(c.Every):
		}
	}
}

// load returns the witness whose state is in the file, or a new one if there is no file.
func (c *witnessCmd) load(key checkpoint.Verifier) (checkpoint.Witness, error) {
	stored, err := verify.ReadHead(c.State)
	if errors.Is(err, os.ErrNotExist) {
		return checkpoint.NewWitness(key), nil
	}
	if err != nil {
		return checkpoint.Witness{}, fmt.Errorf("--state: %w", err)
	}
	w, err := checkpoint.ResumeWitness(key, stored)
	if err != nil {
		return w, clierr.Hint(fmt.Errorf("--state: %s: %w", c.State, err), "restore it; without it nothing is known of the past")
	}
	return w, nil
}

// poll requests the latest head, judges it, and stores it if it is accepted.
func (c *witnessCmd) poll(e *env, key checkpoint.Verifier) error {
	w, err := c.load(key)
	if err != nil {
		return err
	}
	var reply wire.Consistency
	err = c.call(e, events.RoleAuditor, func(ctx context.Context, l *client.Client) (err error) {
		reply, err = l.Consistency(ctx, w.Request())
		return err
	})
	if err != nil {
		return err
	}
	d := w.Check(reply)
	found := witnessed{Verdict: d.Verdict, Size: d.Head.Size, Before: w.Request().Size, Position: d.Head.Position, Time: d.Head.Time}
	if d.Err != nil {
		found.Says = d.Err.Error()
		return c.refuse(e, found, reply.Head)
	}
	if d.MustStore {
		if err := verify.SaveHead(c.State, reply); err != nil {
			return fmt.Errorf("--state: %w", err)
		}
	}
	if d.KeyChanged {
		e.note("effectd: the ledger signs with another key, which the former one has named: %s", d.Next.Key())
	}
	e.witnessed(found)
	return nil
}

// refuse stores a contradicting head. Together with the accepted head, it shows that the ledger
// signed two histories.
func (c *witnessCmd) refuse(e *env, found witnessed, signed string) error {
	e.witnessed(found)
	if err := atomicfile.Write(c.State+".refused", []byte(signed), 0o600); err != nil {
		return fmt.Errorf("keep what contradicts: %w", err)
	}
	e.note("  → %s stays as it was; what was refused is in %s.refused: compare the log with a backup: effectd verify --head %s", c.State, c.State, c.State)
	return exitRefused
}

func (e *env) witnessed(w witnessed) {
	if e.json {
		e.object(w)
		return
	}
	if w.Says != "" {
		e.tell("%s  CONTRADICTED: %s", clockTime(events.InstantOf(e.now())), plain(w.Says))
		return
	}
	words := map[checkpoint.Verdict]string{checkpoint.VerdictFirst: "accepted: it is the first", checkpoint.VerdictSame: "as before", checkpoint.VerdictContinues: "continues " + number(w.Before) + " events"}
	e.tell("%s  %s events up to %s, %s", clockTime(events.InstantOf(e.now())), number(w.Size), w.Position, words[w.Verdict])
}
