package attention

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

const causeLogAccess wire.AttentionCause = "log_access"

// LostLogAccess returns an item for each auditor who has lost access to the log by default, and whose
// tenant is selected.
func LostLogAccess(s *aggregate.State, selects func(events.Tenant) bool) (all []Item) {
	for _, u := range s.Users() {
		if !u.LacksLogGrant() || !selects(u.Tenant) || u.Expired(s.Head().Time) {
			continue
		}
		all = append(all, Item{Tenant: u.Tenant, AttentionItem: describeFault(causeLogAccess, s.Head().Time,
			"the auditor "+string(events.ActorOf(u.Tenant, u.Principal))+" needs a grant to read the log and the feed, because they have the payloads of all tenants",
			"its consumers keep their positions; an external NATS server denies the access only once it has the output of "+hint.New("nats-config", "").String(),
			suggest(`set "log: true" for that user in users.yaml, or "log: false" to delete those consumers, and run`, hint.New("policy apply", "")))})
	}
	return all
}
