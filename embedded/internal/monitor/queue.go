package monitor

import (
	"fmt"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

const queueCheck = "queue"

// queueExpiryTTL is how long a request that expired in the queue is reported.
const queueExpiryTTL = time.Hour

// QueueExpiries remembers that queued requests have expired before they were decided. Such a request
// creates no effect, so it is never a dropped step. Since log format 6, it needs attention instead.
//
// The zero value is ready for use. QueueExpiries is safe for concurrent use.
type QueueExpiries struct {
	mu   sync.Mutex
	last events.Instant
}

// Decided observes a command's decision.
func (q *QueueExpiries) Decided(c aggregate.Command, d *aggregate.Decision, at events.Instant) {
	request, isRequest := c.(aggregate.Prepare)
	if !isRequest || request.Queued == 0 || d.Refusal == nil {
		return
	}
	if d.Refusal.Code == wire.Expired && d.Refusal.Field == "expires_at" { // [TaskRefusals] reports an expired task
		q.mu.Lock()
		defer q.mu.Unlock()
		q.last = at
	}
}

// Problems returns a warning if a request has recently expired in the queue.
func (q *QueueExpiries) Problems(now events.Instant) []Problem {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.last == 0 || now.Sub(q.last) >= queueExpiryTTL {
		return nil
	}
	return []Problem{{Check: queueCheck, Warning: true, Message: fmt.Sprintf("a queued request expired before it was decided, most recently at %s, "+
		"and had no effect; to list such requests, run %s", formatTime(q.last.Time()), hint.New("denials", ""))}}
}

// overflowFindings warns that the queue has been full. Only those who may know a producer learn its name.
func (v *View) overflowFindings(r Reader) (all []Finding) {
	for _, o := range v.Overflows {
		producer := aggregate.Caller{Tenant: o.Tenant, Principal: o.Principal}
		mayName := o.Principal != "" && (r.oversees(o.Tenant) || producer == *r.Caller())
		var cause string
		switch {
		case o.IsWholeQueue && mayName:
			cause = "the requests of " + string(producer.Actor()) + " took the most space; for more room, raise request_bytes"
		case o.IsWholeQueue:
			cause = "for more room, raise request_bytes"
		case mayName:
			cause = "that applies only to " + string(producer.Actor()) + "; for more room, raise queued_per_principal"
		default:
			continue
		}
		f := Problem{Check: "queue_full", Warning: true, Message: "the request queue was full or nearly full at " + formatTime(v.wallTime(o.At)) +
			", so requests that were published without an acknowledgement may be lost; publish them again with the same run and step; " +
			cause + " in effectd.yaml and restart the node"}.toFinding()
		if !o.IsWholeQueue {
			f.Tenant = o.Tenant
		}
		all = append(all, f)
	}
	return all
}
