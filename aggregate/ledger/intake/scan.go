package intake

import (
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
)

// scan passes the requests that follow a sequence number to `use`, in order. It reads the first ones
// singly, so that a small change causes no read in vain, and the rest concurrently.
func scan(after uint64, next readFunc, use func(*repair.Request)) error {
	for plan, count := firstPlan(after), 0; ; {
		messages, err := plan.read(next)
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		var batch []*request
		for _, m := range messages {
			use(m)
			batch = append(batch, &request{seq: m.Sequence, body: m.Data})
		}
		plan, count = plan.following(batch), count+len(batch)
		if count < maxBatchRequests {
			plan = firstPlan(plan.after)
		}
	}
}
