package monitor

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

const notifierConsumerCheck = "notify_consumer"

// A RecreatedConsumer has replaced a consumer that was deleted.
type RecreatedConsumer struct {
	Name, Stream string
	User         aggregate.Caller // zero for the notifier
	At           time.Time
}

func (v *View) recreationFindings(r Reader) (all []Finding) {
	for _, c := range v.RecreatedConsumers {
		isRecent := v.wallTime(v.Now).Sub(c.At) < consumerLossTTL
		if isRecent && c.isVisibleTo(r) {
			all = append(all, c.toFinding())
		}
	}
	return all
}

// isVisibleTo shows the notifier's consumer to the overseers of every tenant.
func (c RecreatedConsumer) isVisibleTo(r Reader) bool {
	if c.User == (aggregate.Caller{}) {
		return r.oversees(r.user.Tenant)
	}
	return r.oversees(c.User.Tenant)
}

func (c RecreatedConsumer) toFinding() Finding {
	lost := fmt.Sprintf("on %s was deleted, and was recreated at %s; it has lost its position", c.Stream, formatTime(c.At))
	if c.User == (aggregate.Caller{}) {
		return Finding{Alert: "EffectdWarning", Check: notifierConsumerCheck, Warning: true, Remedy: attentionCommand.String(),
			Message: fmt.Sprintf("the notifier's consumer %s %s, so notifications about effects from before that time may not "+
				"have been sent; to see what still needs attention, run %s", c.Name, lost, attentionCommand)}
	}
	return Finding{Tenant: c.User.Tenant, Alert: "EffectdWarning", Check: consumerCheck, Warning: true,
		Message: fmt.Sprintf("the consumer %s of %s %s, and begins again at the stream's oldest message; its reader must skip the "+
			"messages that it already has", c.Name, events.ActorOf(c.User.Tenant, c.User.Principal), lost)}
}
