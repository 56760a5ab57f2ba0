package monitor

import (
	"github.com/effectd/effectd/aggregate"
)

const queueCheck = "queue"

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
