package embedded

import (
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// longCallDelay is the remaining delay above which ending it is worth an operator's command.
const longCallDelay = time.Minute

// addDelayHint wraps the handler of `effect.begin`. Every library shows the hint as the reply's `held_detail`.
func (n *Node) addDelayHint(begin endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := begin(ctx, r)
		x, _ := reply.(*wire.Effect)
		if x == nil || x.HeldBy != wire.HeldByRetryAfter {
			return reply, refusal
		}
		explained := *x // the original may be shared with other callers
		explained.HeldDetail = describeDelayRemedy(n.newestState(), x, n.ledger.Instant())
		return &explained, refusal
	}
}

// describeDelayRemedy returns "" if the delay is short, or if the command would also end a hold. A paused call
// never shows its delay.
func describeDelayRemedy(s *aggregate.State, x *wire.Effect, now events.Instant) string {
	isHeld := func(o *aggregate.Operation) bool {
		return o.Contract.Name == x.Operation && s.HoldOfVersion(x.Operation, o.Contract.Version).InForce()
	}
	if x.HeldUntil.Sub(now) <= longCallDelay || slices.ContainsFunc(s.Operations(), isHeld) {
		return ""
	}
	return "an operator can end the delay once the service works: effectd resume --operation " + words.ShellWord(string(x.Operation))
}
