package connect

import (
	"cmp"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// A Tenancy is what a command may tell its user about tenants.
type Tenancy struct {
	// Own is the user's tenant, or "" if the data directory lists no other.
	Own events.Tenant
	// Others has the other tenants of which the data directory has a key. The value is a user with the
	// requested role, or "" if no such user has a key.
	Others map[events.Tenant]events.Principal
	// LogReader is an auditor who may read the log and has a key in the data directory, or "". Tenants share the
	// log, so it belongs to another tenant if the user's has none.
	LogReader events.Actor
	// Users has the name that selects a user of each role in the user's tenant. A role is absent if no
	// such user has a key in the data directory.
	Users map[events.Role]events.Principal
}

// Tenancy never asks the node, so it reveals no tenant whose key the user lacks.
func (t Target) Tenancy(own events.Tenant, role events.Role, now events.Instant) Tenancy {
	found := Tenancy{Others: map[events.Tenant]events.Principal{}}
	if t.IsRemote() {
		found.Own = own
		return found
	}
	h, err := home.Open(t.Data, "")
	if err != nil {
		return found
	}
	users, _ := h.Users() // selecting the user reports the error
	found.Users = selectUsers(h, users, own, now)
	for _, u := range users {
		isPreferred := found.LogReader == "" || u.Tenant == own
		if isPreferred && u.Role == events.RoleAuditor && u.ReadsLog() && !u.Expired(now) && h.SeedFile(u) != "" {
			found.LogReader = events.ActorOf(u.Tenant, u.Principal)
		}
		if u.Tenant == own {
			continue
		}
		found.Own = own
		if found.Others[u.Tenant] != "" || h.SeedFile(u) == "" {
			continue
		}
		found.Others[u.Tenant] = ""
		if u.Role == role {
			found.Others[u.Tenant] = u.Principal
		}
	}
	return found
}

// selectUsers returns [Tenancy.Users]. It prefers the role's own name, if [findUser] resolves that to a
// user who can act.
func selectUsers(h *home.Home, users []events.User, tenant events.Tenant, now events.Instant) map[events.Role]events.Principal {
	names := map[events.Role]events.Principal{}
	for _, u := range users {
		if u.Tenant != tenant || u.Expired(now) || h.SeedFile(u) == "" {
			continue
		}
		if found := matchUsers(users, string(u.Role), tenant); len(found) == 1 && found[0].Principal == u.Principal {
			names[u.Role] = events.Principal(u.Role)
		}
		names[u.Role] = cmp.Or(names[u.Role], u.Principal)
	}
	return names
}
