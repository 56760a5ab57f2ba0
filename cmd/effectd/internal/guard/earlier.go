package guard

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A sentStep is a write that this session has sent. The ledger knows less about it if the node missed
// the result, or was restored from a backup.
type sentStep struct {
	effect   events.EffectID
	call     wire.GuardedCall // without its arguments
	resource string
	at       events.Instant
	status   Status
}

func (w *write) remember(x wire.Effect, s Status) {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	call := w.payload
	call.Arguments = ""
	w.g.sent[w.step] = sentStep{x.EffectID, call, x.Resource, x.CreatedAt, s}
	if s == StatusAccepted {
		w.g.accepted[sameCallOf(w.payload)] = time.Now()
	}
}

// A sameCall is equal for the calls of one tool with the same arguments.
type sameCall struct {
	tool      string
	arguments events.Digest
}

func sameCallOf(c wire.GuardedCall) sameCall { return sameCall{c.Tool, c.ArgumentsSHA256} }

// repeatsTask reports whether the same call started a task within the last day. The task may still be
// running, although its effect is settled.
func (w *write) repeatsTask() bool {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	return time.Since(w.g.accepted[sameCallOf(w.payload)]) < 24*time.Hour
}

// refuseStep answers a call that cannot use its step. It runs under guard.mu.
func (g *guard) refuseStep(c *call, step string, wanted wire.GuardedCall) {
	prepared := g.prepared
	answer := func(r reply) { g.locked(func() { g.answer(c, r) }) }
	g.work.Go(func() {
		defer time.AfterFunc(max(g.holdTime(), ledgerGrace), func() { answer(replyUnrecorded(errors.New("its ledger does not respond"))) }).Stop()
		if prepared != nil {
			<-prepared
		}
		answer(g.describeStep(step, wanted))
	})
}

// describeStep returns the reply to a call that cannot use its step.
func (g *guard) describeStep(step string, wanted wire.GuardedCall) reply {
	x, err := g.findStep(step)
	switch {
	case codeOf(err) == wire.UnknownEffect:
		return replyInvalid(errors.New("the call does not match an open call of its step"))
	case err != nil:
		return replyUnrecorded(err)
	}
	var earlier wire.GuardedCall
	if g.locked(func() { earlier = g.sent[step].call }); earlier.Tool == "" {
		earlier = g.Ledger.CallOf(g.ctx, x, wanted.ArgumentsSHA256)
	}
	if difference := describeDifference(earlier, wanted); difference != "" {
		return replyUsedStep(step, x, difference)
	}
	return g.addResult(replyUsedStep(step, x, ""), step)
}

// describeDifference returns why the earlier call of a step may be another action, or "".
func describeDifference(earlier, wanted wire.GuardedCall) string {
	var place string
	switch {
	case earlier.Tool == "":
		return "can no longer be compared with this one, and may have had other arguments or another directory"
	case earlier.Directory != wanted.Directory:
		place = "was made in another directory, " + earlier.Directory
	case earlier.URL != wanted.URL:
		place = "went to another server with the same name"
	case !slices.Equal(earlier.Roots, wanted.Roots):
		place = fmt.Sprintf("was made under other roots, %q", earlier.Roots)
	}
	const otherCall = "had another tool or other arguments, so its outcome is not that of this call"
	switch isSame := sameCallOf(earlier) == sameCallOf(wanted); {
	case place != "" && isSame:
		return place + ", so it may have changed nothing here"
	case place != "":
		return place + ", and " + otherCall
	case !isSame:
		return otherCall
	}
	return ""
}

// findStep returns the step's effect, as the ledger or this session knows it.
func (g *guard) findStep(step string) (wire.Effect, error) {
	g.mu.Lock()
	sent, isSent := g.sent[step]
	g.mu.Unlock()
	own := wire.Effect{EffectID: sent.effect, Resource: sent.resource, CreatedAt: sent.at, State: wire.StateUnknown}
	if isSent && sent.status == StatusSucceeded {
		own.State, own.Outcome, own.Reason = wire.StateSettled, events.OutcomeSucceeded, events.ReasonClassified
		return own, nil
	}
	x, err := g.Ledger.Get(g.ctx, step)
	if isSent && x.EffectID != sent.effect {
		return own, nil
	}
	return x, err
}
