package sealed

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	// maxPageBytes is the size at which a page of pending effects ends, so that it fits a message.
	maxPageBytes = 512 << 10
	// maxPageTime is how long payloads are opened for a page, which a failing store would hold up.
	maxPageTime = time.Second
)

// OpenPending wraps the handler of `permit.pending`, so that each effect that the caller can sign has
// its protected payload. No other reply has one.
func (r Reader) OpenPending(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, request endpoint.Request) (any, *wire.Error) {
		opened := map[events.EffectID]openedPayload{}
		for {
			reply, refusal := next(ctx, request)
			list, ok := reply.(*wire.PendingList)
			if refusal != nil || !ok {
				return reply, refusal
			}
			n := r.addPayloads(ctx, aggregate.Caller(request.Caller), list.Pending, opened)
			if n == len(list.Pending) {
				return list, nil
			}
			// Only the handler can give the cursor of a shorter page. It has accepted this request.
			shorter, _ := wire.Decode[wire.PendingRequest](request.Body)
			shorter.Limit = int64(n)
			request.Body = events.CanonicalOf(shorter)
		}
	}
}

type openedPayload struct {
	text events.Raw
	err  error
}

// addPayloads returns how many of the items fit a page. That is at least one, unless there is none.
func (r Reader) addPayloads(ctx context.Context, c aggregate.Caller, items []wire.Pending, opened map[events.EffectID]openedPayload) int {
	size, began := 0, r.Now()
	for i := range items {
		x := &items[i]
		if i > 0 && r.Now().Sub(began) > maxPageTime {
			return i
		}
		// The list may be older than this state, in which the effect may have been decided.
		s := r.State().Reading()
		switch e := s.Effect(x.EffectID); {
		case x.Signed || e != nil && e.Prepared.PayloadRef == "":
		case !s.CanSign(c, e, r.Now()):
			x.Statement, x.PayloadError = "", "the effect no longer awaits your approval"
		default:
			p, isOpened := opened[e.ID]
			if !isOpened {
				unsealed, err := r.Store.unseal(ctx, e)
				p = openedPayload{unsealed.plaintext, err}
				opened[e.ID] = p
			}
			x.Payload = p.text
			if p.err != nil {
				x.Statement, x.PayloadError = "", p.err.Error()
			}
		}
		size += len(events.CanonicalOf(x))
		if i > 0 && size > maxPageBytes {
			return i
		}
	}
	return len(items)
}
