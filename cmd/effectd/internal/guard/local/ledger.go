package local

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A request that can be repeated is sent this often, so that it outlasts a restart of the node.
const (
	maxRequests  = 4
	requestPause = 200 * time.Millisecond
)

// A Ledger implements guard.Ledger for the server with the given name.
type Ledger struct {
	Node
	Name string

	mu   sync.Mutex
	link link
}

// A link has the connections to one run of the node.
type link struct {
	producer, executor *client.Client
	task               events.TaskID
}

func (k link) isOpen() bool {
	return k.executor != nil && !k.producer.Conn().IsClosed() && !k.executor.Conn().IsClosed()
}

func (k link) close() {
	for _, c := range []*client.Client{k.producer, k.executor} {
		if c != nil {
			c.Close()
		}
	}
}

// Open connects to the ledger, so that the first write need not wait for its set-up.
func (l *Ledger) Open(ctx context.Context) error {
	_, err := l.connect(ctx)
	return err
}

// Close closes the connections.
func (l *Ledger) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.link.close()
}

func (l *Ledger) connect(ctx context.Context) (link, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	if !l.link.isOpen() {
		err = l.redial(ctx)
	}
	if err == nil && l.link.task == "" {
		var task events.TaskID
		if task, err = l.renewTask(ctx); err == nil {
			l.link.task = task
		}
	}
	if codeOf(err) != "" { // a refusal during the set-up is not one of the caller's request
		err = errors.New(err.Error())
	}
	if err != nil {
		return link{}, fmt.Errorf("the ledger in %s is unavailable: %w", l.Dir, err)
	}
	return l.link, nil
}

func (l *Ledger) redial(ctx context.Context) (err error) {
	l.link.close()
	l.link = (link{task: l.link.task})
	if ctx.Err() == nil {
		_, err = l.SetUp(ctx)
	}
	if err == nil {
		l.link.producer, err = l.dial(producer)
	}
	if err == nil {
		l.link.executor, err = l.dial(executor)
	}
	return err
}

func codeOf(err error) wire.Code {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal.Code
	}
	return ""
}

func isInterrupted(err error) bool {
	return errors.Is(err, client.ErrUnreachable) || codeOf(err) == wire.LedgerUnavailable || codeOf(err) == wire.CommitUnknown
}

// request sends a request that is safe to repeat.
func (l *Ledger) request(ctx context.Context, send func(context.Context, link) (wire.Effect, error)) (wire.Effect, error) {
	for n := 1; ; n++ {
		var x wire.Effect
		k, err := l.connect(ctx) // it can meet a node that is just ending
		if err == nil {
			x, err = send(context.WithoutCancel(ctx), k)
		}
		if codeOf(err) == wire.ClockUntrusted {
			if err = l.resumeAfterSleep(ctx); err == nil {
				x, err = send(context.WithoutCancel(ctx), k)
			}
		}
		if !isInterrupted(err) || n == maxRequests || !wait.For(ctx, requestPause) {
			return x, err
		}
	}
}

func (l *Ledger) run() events.RunID { return events.RunID("guard-" + l.Name) }

// Prepare implements guard.Ledger.
func (l *Ledger) Prepare(ctx context.Context, step string, call wire.GuardedCall, isAllowed bool) (x wire.Effect, err error) {
	r := wire.PrepareRequest{Operation: wire.GuardOperation, SealedContext: wire.SealedContext{RunID: new(l.run()), CausalID: new(events.CausalID(step))}}
	if isAllowed {
		r.Operation = wire.GuardAllowedOperation
	}
	if r.Payload, err = json.Marshal(call, jsontext.AllowInvalidUTF8(true)); err != nil {
		return x, err
	}
	send := func(ctx context.Context, k link) (wire.Effect, error) {
		r.TaskID = k.task
		return k.producer.Prepare(ctx, r)
	}
	x, err = l.request(ctx, send)
	if codeOf(err) == wire.Expired || codeOf(err) == wire.UnknownTask {
		l.mu.Lock()
		l.link.task = ""
		l.mu.Unlock()
		x, err = l.request(ctx, send)
	}
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.DuplicateEffect && refusal.Field == "causal_id" {
		refusal.Code = wire.BindingMismatch // the step is another session's, whose call [Ledger.CallOf] can compare
	}
	switch codeOf(err) {
	case wire.TaskClosed:
		err = fmt.Errorf("%w; a guard looks for the next task only when the MCP client restarts", err)
	case wire.UnknownRun, wire.RunCancelled, wire.RunFinished:
		err = fmt.Errorf("%w; the run %q cannot be continued, so the guard needs another --name, under which all steps are new", err, l.run())
	}
	return x, err
}

// Get implements guard.Ledger.
func (l *Ledger) Get(ctx context.Context, step string) (wire.Effect, error) {
	return l.request(ctx, func(ctx context.Context, k link) (wire.Effect, error) {
		return k.producer.Get(ctx, wire.GetRequest{RunID: l.run(), CausalID: events.CausalID(step)})
	})
}

// CallOf implements guard.Ledger.
func (l *Ledger) CallOf(ctx context.Context, x wire.Effect, arguments events.Digest) wire.GuardedCall {
	var prepared struct {
		Data struct {
			Payload wire.GuardedCall  `json:"payload"`
			Exposed *wire.GuardedCall `json:"exposed"` // of a protected payload
		} `json:"data"`
	}
	if k, err := l.connect(ctx); err == nil {
		history, _ := client.Call[wire.HistoryRequest, wire.History](ctx, k.producer, wire.EffectHistory, wire.HistoryRequest{EffectID: x.EffectID})
		if len(history.Items) > 0 {
			_ = json.Unmarshal(history.Items[0].Event, &prepared)
		}
	}
	call := *cmp.Or(prepared.Data.Exposed, &prepared.Data.Payload)
	switch key, err := l.readPayloadKey(); {
	case err == nil && slices.Contains(key.CallDigests(arguments), call.ArgumentsSHA256):
		call.ArgumentsSHA256 = arguments
	case err != nil && prepared.Data.Exposed != nil, call.ArgumentsSHA256 == "":
		return wire.GuardedCall{}
	}
	return call
}

func (n Node) readPayloadKey() (*sealed.Key, error) {
	h, err := home.Open(n.Dir, "")
	if err != nil {
		return nil, err
	}
	text, err := h.PayloadKey()
	if err != nil {
		return nil, err
	}
	defer clear(text)
	return sealed.ParseKey(text)
}

// Withdraw implements guard.Ledger.
func (l *Ledger) Withdraw(ctx context.Context, x wire.Effect, reason string) (wire.Effect, error) {
	reason = strings.ToValidUTF8(reason[:min(len(reason), aggregate.MaxReason)], "")
	return l.request(ctx, func(ctx context.Context, k link) (wire.Effect, error) {
		return k.producer.Withdraw(ctx, wire.EffectReasonRequest{EffectID: x.EffectID, Reason: reason})
	})
}
