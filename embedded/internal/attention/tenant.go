package attention

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// SelectTenant adds --as to one command line for the ledger's owner, whose commands otherwise act on the
// default tenant.
func SelectTenant(tenant events.Tenant, command string) string {
	args := strings.Split(command, " ")
	if tenant == "" || tenant == home.DefaultTenant || len(args) < 2 {
		return command
	}
	role, nameEnd := events.RoleOperator, 2
	switch args[1] {
	case "policy", "user": // the owner needs no user
		return command
	case "pending", "approve":
		role = events.RoleApprover
	case "submit":
		role = events.RoleProducer
	case "ledger", "task":
		nameEnd = min(3, len(args))
	}
	return strings.Join(slices.Insert(args, nameEnd, "--as", string(tenant)+"/"+string(role)), " ")
}

// ForOwner returns a copy of the item whose commands select its tenant.
func (i Item) ForOwner() Item {
	i.Remedy = SelectTenant(i.Tenant, i.Remedy)
	if len(i.Choices) == 0 {
		return i
	}
	i.Details, i.Choices = slices.Clone(i.Details), slices.Clone(i.Choices)
	for n, c := range i.Choices {
		i.Choices[n].Command = SelectTenant(i.Tenant, c.Command)
	}
	i.composeMessage()
	return i
}

// liftPause returns the choice that lifts the pause for which a remedy waits, if any, and a remedy whose
// description does not repeat that command.
func liftPause(r wire.Remedy) ([]choice, wire.Remedy) {
	if r.Pause == nil || !slices.Contains(r.After, wire.AfterResume) {
		return nil, r
	}
	lift := choice{Text: "lift the pause", Command: words.ResumeCommand(*r.Pause)}
	r.Pause = nil
	return []choice{lift}, r
}
