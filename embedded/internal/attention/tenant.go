package attention

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// SelectTenant returns a command for the ledger's owner, whose commands otherwise act on the default tenant.
//
// `doctor` and notifications about a tenant's work thus add `--as TENANT/ROLE` to the commands that
// they suggest.
func SelectTenant(tenant events.Tenant, c hint.Command) hint.Command {
	group, _, _ := strings.Cut(c.Name, " ")
	needsNoUser := group == "policy" || group == "user"
	if tenant == "" || tenant == home.DefaultTenant || needsNoUser {
		return c
	}
	role := events.RoleOperator
	switch group {
	case "pending", "approve":
		role = events.RoleApprover
	case "submit":
		role = events.RoleProducer
	}
	c.User = string(tenant) + "/" + string(role)
	return c
}

// selectTenantInLine is [SelectTenant] for the commands of an item, which the wire has as text.
func selectTenantInLine(tenant events.Tenant, line string) string {
	args := strings.Split(line, " ")
	if len(args) < 2 {
		return line
	}
	nameEnd := 2
	if args[1] == "ledger" || args[1] == "task" {
		nameEnd = min(3, len(args))
	}
	start := SelectTenant(tenant, hint.Command{Name: strings.Join(args[1:nameEnd], " ")})
	return strings.Join(append([]string{start.String()}, args[nameEnd:]...), " ")
}

// ForOwner returns a copy of the item whose commands select its tenant.
func (i Item) ForOwner() Item {
	i.Remedy = selectTenantInLine(i.Tenant, i.Remedy)
	if len(i.Choices) == 0 {
		return i
	}
	i.Details, i.Choices = slices.Clone(i.Details), slices.Clone(i.Choices)
	for n, c := range i.Choices {
		i.Choices[n].Command = selectTenantInLine(i.Tenant, c.Command)
	}
	i.composeMessage()
	return i
}
