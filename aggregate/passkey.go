package aggregate

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// MaxPasskeys is the maximum number of passkeys per user.
const MaxPasskeys = 16

// Passkeys returns a user's passkeys. The caller must not modify them.
func (s *State) Passkeys(u events.User) []events.Passkey { return s.rules.passkeys[u.Identity()] }

// SigningPasskeys returns the passkeys with which a user may sign statements.
func (s *State) SigningPasskeys(u events.User) []events.Passkey {
	return slices.DeleteFunc(slices.Clone(s.Passkeys(u)), func(p events.Passkey) bool { return p.SignInOnly })
}

// signingKeys returns the keys that a user may sign with.
func (t *draft) signingKeys(u events.User, s policy.Signed) policy.Keys {
	return policy.Keys{Public: u.KeyNamed(s.PublicKey, t.in.At), Passkeys: t.s.SigningPasskeys(u)}
}

// HolderOf returns the user who owns the passkey with the given ID.
func (s *State) HolderOf(passkey string) (events.User, bool) {
	for _, u := range s.Users() {
		if slices.ContainsFunc(s.rules.passkeys[u.Identity()], func(p events.Passkey) bool { return p.ID == passkey }) {
			return s.User(events.ActorOf(u.Tenant, u.Principal))
		}
	}
	return events.User{}, false
}

// decide adds a passkey to a user.
func (c AddPasskey) decide(t *draft) *wire.Error {
	if t.s.Format() < 2 {
		return wire.NewError(wire.Unsupported, "passkeys require log format 2; once every node is running this version, run "+
			"effectd ledger upgrade")
	}
	u, known := t.s.User(c.User)
	c.Passkey.SignInOnly = c.Passkey.SignInOnly || !Signs(u.Role)
	switch {
	case !known || u.Identity() != c.UserID:
		return wire.FieldError(wire.InvalidRequest, "user", string(c.User)+" is not the user who was invited; create a new invitation")
	case !CanHavePasskeys(u.Role):
		return wire.FieldError(wire.InvalidRequest, "user", "only approvers, operators and auditors can have passkeys")
	case c.Passkey.SignInOnly && t.s.Format() < 4:
		return wire.NewError(wire.Unsupported, "an auditor's passkey requires log format 4; run effectd ledger upgrade")
	}
	if err := policy.CheckPasskey(c.Passkey); err != nil {
		return wire.FieldError(wire.InvalidRequest, "passkey", err.Error())
	}
	has := t.s.rules.passkeys[u.Identity()]
	if holder, taken := t.s.HolderOf(c.Passkey.ID); taken {
		if i := slices.IndexFunc(has, func(p events.Passkey) bool { return p.ID == c.Passkey.ID }); i >= 0 && has[i].PublicKey == c.Passkey.PublicKey {
			t.d.Repeat = true
			return nil
		}
		return wire.FieldError(wire.InvalidRequest, "passkey", "the passkey is already registered for "+string(events.ActorOf(holder.Tenant, holder.Principal)))
	}
	// Users cannot share a key, or one key could count as two approvers.
	for _, other := range t.s.Users() {
		if other.Identity() != u.Identity() && t.s.rules.hasSigningKey(other, c.Passkey.PublicKey, true) {
			return wire.FieldError(wire.InvalidRequest, "passkey", "the public key is already registered for "+string(events.ActorOf(other.Tenant, other.Principal)))
		}
	}
	if len(has) >= MaxPasskeys {
		return wire.FieldError(wire.InvalidRequest, "passkey", "the user already has 16 passkeys; remove one first")
	}
	added := c.Passkey
	added.AddedAt = t.in.At
	t.emit(systemSubject, events.PasskeysChanged{User: c.User, Passkeys: append(slices.Clone(has), added)})
	return nil
}

// Signs reports whether users with role r can sign statements, such as approvals and settlements.
func Signs(r events.Role) bool { return r == events.RoleApprover || r == events.RoleOperator }

// CanHavePasskeys reports whether users with role r can register passkeys.
func CanHavePasskeys(r events.Role) bool { return Signs(r) || r == events.RoleAuditor }

// decide removes a user's passkey, for example after the device is lost.
func (c RemovePasskey) decide(t *draft) *wire.Error {
	u, known := t.s.User(c.User)
	if !known {
		return wire.FieldError(wire.InvalidRequest, "user", "user "+string(c.User)+" does not exist")
	}
	has := t.s.rules.passkeys[u.Identity()]
	left := slices.DeleteFunc(slices.Clone(has), func(p events.Passkey) bool { return p.ID == c.ID })
	if len(left) == len(has) {
		t.d.Repeat = true
		return nil
	}
	t.emit(systemSubject, events.PasskeysChanged{Attribution: t.loggable(c.Attribution), User: c.User, Passkeys: left})
	return nil
}

// hasSigningKey reports whether key is a current or retired key of u. If isPasskey is set, it
// instead reports whether key is one of the passkeys with which u may sign.
func (r *rules) hasSigningKey(u events.User, key string, isPasskey bool) bool {
	if !isPasskey {
		return r.ownsKey(u, key)
	}
	return slices.ContainsFunc(r.passkeys[u.Identity()], func(k events.Passkey) bool { return k.PublicKey == key && !k.SignInOnly })
}

// withPasskeys returns a copy of the rules in which the user has the passkeys listed in d.
func (r *rules) withPasskeys(d events.PasskeysChanged) *rules {
	u, known := r.users[d.User]
	if !known {
		return r
	}
	n := *r
	n.passkeys = maps.Clone(r.passkeys)
	if n.passkeys == nil {
		n.passkeys = map[string][]events.Passkey{}
	}
	n.passkeys[u.Identity()] = d.Passkeys
	if len(d.Passkeys) == 0 {
		delete(n.passkeys, u.Identity())
	}
	return &n
}

// withoutOrphanedPasskeys returns the rules without the passkeys of removed users.
func (r *rules) withoutOrphanedPasskeys() *rules {
	if len(r.passkeys) == 0 {
		return r
	}
	left := make(map[string][]events.Passkey, len(r.passkeys))
	for _, u := range r.access.Users {
		if has := r.passkeys[u.Identity()]; len(has) > 0 {
			left[u.Identity()] = has
		}
	}
	n := *r
	n.passkeys = left
	return &n
}
