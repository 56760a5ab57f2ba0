package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// provenance are the fields of a request that are sealed with an effect.
type provenance struct {
	RunID       string  `name:"run-id" placeholder:"ID" help:"The invocation that the effect belongs to (default: a new one)."`
	CausalID    string  `name:"causal-id" placeholder:"ID" help:"The step of the run (default: a new one). The same run and causal id are the same effect, however often it is asked for."`
	Service     *string `placeholder:"NAME" help:"Sealed with the effect: the calling service."`
	Session     *string `placeholder:"ID" help:"Sealed with the effect: the session."`
	Process     *string `placeholder:"ID" help:"Sealed with the effect: the process."`
	HostBinding *string `name:"host-binding" placeholder:"DIGEST" help:"Sealed with the effect: an opaque digest of the host."`
	Subject     *string `placeholder:"WHO" help:"Sealed with the effect: on whose behalf it is asked for. Policy and approvers see it."`
}

func (p *provenance) sealed() wire.SealedContext {
	run, causal := events.RunID(p.RunID), events.CausalID(p.CausalID)
	return wire.SealedContext{RunID: &run, CausalID: &causal, Service: p.Service, Session: p.Session, Process: p.Process, HostBinding: p.HostBinding, Subject: p.Subject}
}

// effectFlags are the arguments that submit and prepare share.
type effectFlags struct {
	target
	Task      string `required:"" short:"t" placeholder:"ID" help:"The task whose budget pays."`
	Operation string `required:"" short:"o" placeholder:"NAME" help:"The registered operation."`
	provenance
	Version      int64          `placeholder:"N" help:"Version of the operation (default: the newest)."`
	Precondition string         `placeholder:"JSON|@FILE" help:"What must hold when it is sent, for operations that support it."`
	MaxCost      events.Amounts `name:"max-cost" mapsep:"," placeholder:"UNIT=N" help:"The most it may cost; refused when the operation's bound is higher."`
	Expires      string         `placeholder:"TIME|10m" help:"When the binding ends, or how long it lives."`
	Require      []string       `placeholder:"GUARANTEE" help:"What the operation must guarantee, or nothing is prepared: see effectd operation list."`
	Payload      string         `arg:"" placeholder:"JSON|@FILE|-" help:"What the operation gets: JSON, @FILE, or - for standard input."`
}

// request builds the request. It generates missing ids and prints them before anything is sent,
// because an unanswered request cannot be repeated without them.
func (w *effectFlags) request(e *env) (wire.PrepareRequest, error) {
	r := wire.PrepareRequest{TaskID: events.TaskID(w.Task), Operation: events.OperationName(w.Operation), Version: w.Version, MaxCost: w.MaxCost,
		Require: guarantees(w.Require)}
	var err error
	if r.Payload, err = e.document("payload", w.Payload); err != nil {
		return r, err
	}
	if w.Precondition != "" {
		if r.Precondition, err = e.document("precondition", w.Precondition); err != nil {
			return r, err
		}
	}
	if r.ExpiresAt, r.ExpiresInMS, err = expiry(w.Expires, e.now()); err != nil {
		return r, err
	}
	if w.RunID == "" || w.CausalID == "" {
		w.RunID, w.CausalID = cmp.Or(w.RunID, newID(e.now())), cmp.Or(w.CausalID, newID(e.now()))
		e.note("to repeat this request: --run-id %s --causal-id %s", w.RunID, w.CausalID)
	}
	r.SealedContext = w.sealed()
	return r, nil
}

func newID(now time.Time) string { return ulid.MustNew(ulid.Timestamp(now), rand.Reader).String() }

// maxDocument bounds JSON from a file or standard input. It is several times the largest request,
// because white space is removed before sending.
const maxDocument = 16 << 20

var errLongDocument = errors.New("the input is longer than 16 MiB")

// readDocument reads r to its end, or fails with errLongDocument.
func readDocument(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxDocument+1))
	if len(raw) > maxDocument {
		return nil, errLongDocument
	}
	return raw, err
}

// document reads JSON from the argument, @FILE or - for standard input.
func (e *env) document(what, text string) (events.Raw, error) {
	raw := []byte(text)
	var err error
	switch {
	case text == "-":
		raw, err = readDocument(e.in)
	case strings.HasPrefix(text, "@"):
		var file *os.File
		if file, err = os.Open(e.path(text[1:])); err == nil {
			raw, err = readDocument(file)
			err = errors.Join(err, file.Close())
		}
	}
	if errors.Is(err, errLongDocument) {
		return nil, wire.FieldError(wire.RecordTooLarge, what, err.Error())
	}
	if err == nil {
		raw, err = events.PlainText(raw)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", what, err)
	}
	canonical, err := events.Canonicalize(raw)
	if err != nil {
		return nil, wire.FieldError(wire.InvalidPayload, what, err.Error())
	}
	return canonical, nil
}

// submitCmd binds and admits an effect, and waits as asked.
type submitCmd struct {
	effectFlags
	Wait    string        `enum:"none,admitted,terminal" default:"admitted" placeholder:"none|admitted|terminal" help:"Answer at once (none), when it is admitted, or when its end is known (terminal)."`
	Timeout time.Duration `placeholder:"4s" help:"How long to wait (default: 4s, for the end 20s)."`
	Queue   bool          `help:"Put it into the durable queue instead, and do not wait for a decision."`
	Retry   bool          `help:"Create the step's next attempt if its latest attempt is retryable; otherwise only repeat the request. Needs --run-id and --causal-id."`
}

// Validate checks the flags that --retry needs or excludes. kong calls it.
func (c *submitCmd) Validate() error {
	switch {
	case c.Retry && c.Queue:
		return clierr.Usage("--retry cannot be used with --queue, which may deliver a request twice", "")
	case c.Retry && (c.RunID == "" || c.CausalID == ""):
		return clierr.Usage("--retry needs the --run-id and --causal-id of the step; without them the request is a new step", "")
	}
	return nil
}

// endWithin is how long a command waits for the end of an effect that names no time:
// longer than a send may take, unless its contract says more.
const endWithin = 2 * operation.DefaultTimeout

// waitMS is the bound of a wait, as the wire has it; zero is the ledger's own.
func waitMS(wait string, named time.Duration) int64 {
	if named == 0 && wait == wire.WaitTerminal {
		named = endWithin
	}
	return named.Milliseconds()
}

// Run implements the command.
func (c *submitCmd) Run(e *env) error {
	r, err := c.request(e)
	if err != nil {
		return err
	}
	return c.call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		if c.Queue {
			return c.queue(ctx, e, l, r)
		}
		x, err := c.ask(ctx, e, l, r)
		if err == nil && x.State == wire.StateSettled && x.Outcome == events.OutcomeNoEffect && attemptHint(&x) == "" && !isContradicted(&x) {
			why := "it did not happen"
			if x.RetryNumber == events.MaxStepAttempts {
				why = fmt.Sprintf("none of the %d attempts that a step may have has happened", events.MaxStepAttempts)
			}
			defer e.note("  → %s; if it is still wanted, submit it under another --causal-id", why)
		}
		return e.effect(&x, changed(err), true)
	})
}

// ask submits the effect, and says at once if a person has to decide before there is anything to
// wait for.
func (c *submitCmd) ask(ctx context.Context, e *env, l *client.Client, r wire.PrepareRequest) (wire.Effect, error) {
	x, err := l.Submit(ctx, wire.SubmitRequest{PrepareRequest: r, Wait: wire.WaitNone, Retry: c.Retry})
	if err != nil || wire.Awaited(c.Wait)(&x) {
		return x, err
	}
	if x.Permit != nil && x.Permit.State == wire.PermitPendingState {
		e.note("it waits for approval: effectd pending, effectd approve %s", x.EffectID)
	}
	repeat := x.Repeat
	// The second request only waits. With Retry it could create a further attempt.
	x, err = l.Submit(ctx, wire.SubmitRequest{PrepareRequest: r, Wait: c.Wait, TimeoutMS: waitMS(c.Wait, c.Timeout)})
	x.Repeat = repeat // of the command, not of this question
	return x, err
}

// queue leaves the request where it survives until the ledger decides it.
func (c *submitCmd) queue(ctx context.Context, e *env, l *client.Client, r wire.PrepareRequest) error {
	q, err := l.Queue(ctx, wire.SubmitRequest{PrepareRequest: r})
	if errors.Is(err, client.ErrNoIntake) {
		return clierr.Hint(err, "effectd doctor says why; without --queue it is asked at once")
	}
	if err != nil {
		return changed(err)
	}
	e.show(q, func(p *page) { p.field("queued", "request "+strconv.FormatUint(q.Seq, 10)+" of "+q.Stream) })
	if !e.json {
		e.note("what became of it: effectd get --run-id %s --causal-id %s, or effectd denials", *r.RunID, *r.CausalID)
	}
	return nil
}

// effect prints the effect that a request answered with. awaited says that the
// exit code speaks of its outcome.
func (e *env) effect(x *wire.Effect, err error, awaited bool) error {
	if err != nil {
		return err
	}
	e.show(x, func(p *page) { effectPage(p, x, e.now()) })
	e.adviseEffect(x)
	if awaited {
		return proven(x)
	}
	return nil
}
