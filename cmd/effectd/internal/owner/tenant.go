package owner

import (
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// selectOperator returns the flag that makes a suggested command act on a tenant, after a space, or "".
func selectOperator(tenant events.Tenant) string {
	if tenant == home.DefaultTenant {
		return ""
	}
	return " --as " + string(tenant) + "/operator"
}

// noteDefaultPolicy notes that a new producer may need a permit. It does not evaluate the ledger's own policy.
func noteDefaultPolicy(e *cli.Env, u events.User) {
	if !e.JSON && u.Role == events.RoleProducer && u.Tenant != home.DefaultTenant {
		e.Note("note: the default policy denies the requests of tenant %s; unless your policy.cedar already permits them, "+
			"add a permit to it, and run: effectd policy apply", u.Tenant)
	}
}
