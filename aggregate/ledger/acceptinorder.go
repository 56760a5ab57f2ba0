package ledger

import (
	"context"
	"slices"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
)

// A QueuedRequest is a request that has been waiting in a queue.
type QueuedRequest struct {
	Request wire.SubmitRequest
	Since   events.Instant      // when it was queued
	Header  map[string][]string // the message's headers, which can carry a trace context
}

// AcceptInOrder processes one or more queued requests of a principal, and decides many of them in one
// entry. It returns as soon as the decisions are durable, and does not wait for the effects to be sent.
//
// It returns how many of the first requests were accepted, and the refusal of the next one if that was
// refused. The refusal includes the effect, if there is one. No later request has taken effect, unless
// the error is commit_unknown.
//
// It always accepts or refuses the first request, but may return before it has decided the others.
func (e *Endpoints) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []QueuedRequest) (accepted int, refusal *wire.Error) {
	commands, refusal := e.buildQueuedCommands(ctx, c, requests)
	if refusal != nil {
		return 0, refusal
	}
	last := 0
	if len(commands) > 1 {
		for _, release := range e.storePayloads(ctx, commands) {
			defer release()
		}
		o, refusal := e.do(ctx, c, sequence{commands[0], commands[1:]})
		// If the entry was too large, the first request may still fit alone.
		isTooLarge := o.State == nil && refusal.Code == wire.RecordTooLarge
		last = len(o.preceding)
		if !isTooLarge && !o.asksForInput() {
			return countAccepted(last, denialOf(o, refusal))
		}
	}
	ctx = tracecontext.Extract(ctx, requests[last].Header)
	return countAccepted(last, denialOf(e.submitPrepare(ctx, &commands[last])))
}

func countAccepted(preceding int, refusal *wire.Error) (int, *wire.Error) {
	if refusal != nil {
		return preceding, refusal
	}
	return preceding + 1, nil
}

// buildQueuedCommands builds the commands for as many of the first requests as can share an entry. It
// returns a refusal only for the first request, because a later one may depend on earlier decisions.
func (e *Endpoints) buildQueuedCommands(ctx context.Context, c aggregate.Caller, requests []QueuedRequest) (commands []aggregate.Prepare, refusal *wire.Error) {
	began, _ := e.ledger.Now()
	for i := range requests {
		r := &requests[i]
		if slices.ContainsFunc(commands, r.hasStepOf) {
			break
		}
		cmd, refusal := e.buildQueuedCommand(tracecontext.Extract(ctx, r.Header), c, r.Request, r.Since)
		if refusal != nil && i == 0 {
			return nil, refusal
		}
		if refusal != nil {
			return commands, nil //nolint:nilerr // the request is built again when it is the first
		}
		commands = append(commands, cmd)
		if now, _ := e.ledger.Now(); now.Sub(began) > maxDecideBudget { // costly payloads must not delay the first
			break
		}
	}
	return commands, nil
}

func (r *QueuedRequest) hasStepOf(c aggregate.Prepare) bool {
	return *r.Request.RunID == *c.Request.RunID && *r.Request.CausalID == *c.Request.CausalID
}

// storePayloads concurrently stores the protected payloads that the writer would ask for, because each
// such question would end the sequence. A trial decision selects them, so that the payload of a repeated
// or denied request is not stored. If storing fails, the writer asks for the payload as usual. The caller
// must release the payloads after the decision.
func (e *Endpoints) storePayloads(ctx context.Context, commands []aggregate.Prepare) (releases []func()) {
	var storing sync.WaitGroup
	defer storing.Wait()
	state := e.ledger.State()
	now, _ := e.ledger.Now()
	for i := range commands {
		cmd := &commands[i]
		if cmd.Sealing.PayloadSHA256 == "" {
			continue
		}
		trial := state.Branch()
		d := trial.Decide(*cmd, aggregate.Input{At: now, Seq: state.Seq() + 1})
		if d.Refusal != nil || trial.Unread() != nil {
			break
		}
		if !d.Seal {
			continue
		}
		next := *cmd
		if d.SealAs != "" {
			next.Sealing.PayloadSHA256 = d.SealAs
		}
		releases = append(releases, e.holdPayloadOf(&next))
		storing.Go(func() {
			if sealing, refusal := e.payloads.Seal(context.WithoutCancel(ctx), next); refusal == nil {
				cmd.Sealing = sealing
			}
		})
	}
	return releases
}
