package doctor

import (
	"cmp"
	"regexp"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
)

// commandUserPattern matches a suggested command up to the end of its user.
var commandUserPattern = regexp.MustCompile(`\b(effectd(?: [a-z-]+)+? --as )([\w-]+)/([\w-]+)`)

// nameUsers makes the node's commands select users whose keys are in the data directory. The node selects
// a tenant's user by role, which fails if several users have that role.
func (doc *Doctor) nameUsers(found []Diagnosis) []Diagnosis {
	users := map[events.Tenant]map[events.Role]events.Principal{}
	nameUser := func(command string) string {
		parts := commandUserPattern.FindStringSubmatch(command)
		tenant, role := events.Tenant(parts[2]), events.Role(parts[3])
		if role != events.RoleOperator && role != events.RoleApprover && role != events.RoleProducer {
			return command
		}
		if _, isLoaded := users[tenant]; !isLoaded {
			users[tenant] = connect.Target{Data: doc.Data}.Tenancy(tenant, role, events.InstantOf(doc.Now())).Users
		}
		return parts[1] + string(events.ActorOf(tenant, cmp.Or(users[tenant][role], "NAME")))
	}
	for i, d := range found {
		found[i].Says = commandUserPattern.ReplaceAllStringFunc(d.Says, nameUser)
		found[i].Do = commandUserPattern.ReplaceAllStringFunc(d.Do, nameUser)
	}
	return found
}
