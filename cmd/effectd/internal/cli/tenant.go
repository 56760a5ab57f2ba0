package cli

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// tenantCommands give a total of one tenant, or can find nothing in it. So do the commands that read rows with --from.
var tenantCommands = []string{"attention", "list", "get", "pending", "denials", "report", "match", "run get", "run cancel", "run finish",
	"task get", "task tree", "task amend", "task close", "ledger status", "ledger usage", "approve", "deny", "retry", "dismiss",
	"revoke", "reconcile", "pause", "resume", "payload shred"}

// maxNamedTenants limits the length of the note.
const maxNamedTenants = 5

// enterTenant records the tenant of the command's user. If the ledger has others, it notes that the output omits them.
func (e *Env) enterTenant(t *Target, own events.Tenant, role events.Role) {
	if e.tenancy != nil || e.Command == nil {
		return
	}
	path := e.Command.Path()
	readsRows := slices.Contains([]string{"submit", "settle"}, path) && e.hasFlag("from")
	isPartial := readsRows || slices.Contains(tenantCommands, path)
	if !isPartial && t.As == "" {
		return
	}
	e.tenancy = new(t.Resolver().Tenancy(own, role, events.InstantOf(e.Now())))
	if isPartial && e.Tenant() != "" {
		e.Note("note: this covers only tenant %s%s%s", own, e.describeSharedPart(), describeOtherTenants(e.tenancy.Others))
	}
}

// describeSharedPart names the part of the command's result that no tenant has to itself, after a comma.
func (e *Env) describeSharedPart() string {
	switch path := e.Command.Path(); {
	case path == "ledger status":
		return ", but the figures for nodes and storage (records, live state, log) cover the whole ledger"
	case path == "ledger usage":
		return ", but the storage totals cover the whole ledger"
	case path == "resume" && e.hasFlag("operation"):
		return ", but ending a hold after failed sends applies to the whole ledger"
	}
	return ""
}

func describeOtherTenants(others map[events.Tenant]events.Principal) string {
	var names []string
	for i, tenant := range slices.Sorted(maps.Keys(others)) {
		if i == maxNamedTenants {
			names = append(names, "and more (effectd user list)")
			break
		}
		name := string(tenant)
		if user := others[tenant]; user != "" {
			name += " (--as " + string(events.ActorOf(tenant, user)) + ")"
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return ""
	}
	return "; you also have keys of other tenants: " + strings.Join(names, ", ")
}

// Tenant returns the tenant that the output has to name, or "" if there seems to be only one.
func (e *Env) Tenant() events.Tenant {
	if e.tenancy == nil {
		return ""
	}
	return e.tenancy.Own
}

// InTenant returns the words that limit a statement to [Env.Tenant], after a space, or "".
func (e *Env) InTenant() string {
	if e.Tenant() == "" {
		return ""
	}
	return " in tenant " + string(e.Tenant())
}

// selectRoleInTenant returns the --as flag without which a suggested command could act on another tenant, or "".
func (e *Env) selectRoleInTenant(command string, role events.Role, currentUser string) string {
	switch {
	case e.Tenant() == "":
		return ""
	case e.role == role:
		return " --as " + hint.Quote(currentUser)
	case role == events.RoleAuditor && e.tenancy.LogReader != "" && command != "export": // export finds a step in its user's tenant
		return " --as " + string(e.tenancy.LogReader)
	}
	return " --as " + string(events.ActorOf(e.Tenant(), cmp.Or(e.tenancy.Users[role], "NAME")))
}
