package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// changesPageSize is the number of effects that [Client.Changes] requests at a time.
const changesPageSize = 500

// Changes follows the producer's own effects, and the denials of its queued requests. It yields each
// page after the cursor `after`, or from the beginning if that is empty, and then waits for the next.
//
// Store a page's Cursor once you have handled its Items and then its Denied, and pass it to Changes
// after a restart. No final state is then missed, unless a page is marked Incomplete or
// DeniedIncomplete. An effect appears again whenever it changes, and an empty page is not yielded.
//
// Each attempt of a step is an item. One with LatestAttempt is not the step's result, whatever its
// state: the later attempt follows as an item of its own.
//
// Changes retries for as long as the ledger is unavailable. The sequence ends with an error if ctx
// is done, the client is closed, or the ledger refuses the user or the cursor.
func (c *Client) Changes(ctx context.Context, after string) iter.Seq2[wire.Changes, error] {
	return func(yield func(wire.Changes, error) bool) {
		cursor := after
		for pause, keyRefusals := minBackoff, 0; ; {
			page, err := c.readChanges(ctx, cursor)
			if err == nil {
				cursor, pause, keyRefusals = page.Cursor, minBackoff, 0
				if !page.IsEmpty() && !yield(page, nil) {
					return
				}
				continue
			}
			if c.link.IsConnected() || !errors.Is(c.link.LastError(), nats.ErrAuthorization) {
				keyRefusals = 0
			} else {
				keyRefusals++
				if keyRefusals == maxAuthFailures {
					err = fmt.Errorf("%w: the user's key is no longer accepted", ErrDenied)
				}
			}
			if isTemporary(err) && wait.For(ctx, pause/2+rand.N(pause)) {
				pause = min(2*pause, maxBackoff)
				continue
			}
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			yield(wire.Changes{}, fmt.Errorf("%s: %w", wire.EffectChanges, err))
			return
		}
	}
}

// readChanges sends one request for changes.
func (c *Client) readChanges(ctx context.Context, after string) (wire.Changes, error) {
	if err := ctx.Err(); err != nil {
		return wire.Changes{}, err
	}
	if c.link.IsClosed() {
		return wire.Changes{}, errClosed
	}
	body, err := json.Marshal(wire.ChangesRequest{After: after, Limit: changesPageSize, TimeoutMS: maxWait.Milliseconds()})
	if err != nil {
		return wire.Changes{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait+replyGrace)
	defer cancel()
	m, err := c.sendAndWait(ctx, &call{subject: wire.APISubject(c.tenant, c.principal, wire.EffectChanges), resendable: true}, body)
	if err != nil {
		return wire.Changes{}, err
	}
	page, err := parseReply[wire.Changes](string(wire.EffectChanges), m)
	if err == nil && page.Cursor == "" {
		err = errors.New("the reply has no cursor")
	}
	return page, err
}

// isTemporary reports whether a read that failed with err may succeed if it is sent again.
func isTemporary(err error) bool {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal.Code == wire.LedgerUnavailable || refusal.Code == wire.QuotaExceeded || refusal.Code == wire.RequestTimeout ||
			refusal.Code == wire.CommitUnknown
	}
	return errors.Is(err, ErrUnreachable) && !errors.Is(err, errClosed) && !errors.Is(err, ErrDenied)
}
