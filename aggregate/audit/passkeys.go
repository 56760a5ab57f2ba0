package audit

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// checkPasskeysChanged checks and records a user's new set of passkeys.
func (a *Audit) checkPasskeysChanged(d events.PasskeysChanged) {
	a.requireFormat2("a passkey")
	u, known := a.rules.users[d.User]
	a.check(ruleChanges, known && len(d.Passkeys) <= aggregate.MaxPasskeys, RulesInvalid, "the passkeys belong to an unknown user, or "+
		"the user has too many passkeys")
	others := map[string]bool{}
	for whose, has := range a.rules.passkeys {
		for _, p := range has {
			others[p.ID] = others[p.ID] || whose != u.Identity()
		}
	}
	for _, p := range d.Passkeys {
		a.check(ruleChanges, policy.CheckPasskey(p) == nil && !others[p.ID], RulesInvalid, "a passkey is invalid or is registered twice")
		others[p.ID] = true
		if a.head.Format >= 4 && !slices.Contains(a.rules.passkeys[u.Identity()], p) {
			isKnown := slices.ContainsFunc(a.rules.passkeys[u.Identity()], func(k events.Passkey) bool { return k.ID == p.ID })
			a.check(ruleChanges, !isKnown && (aggregate.Signs(u.Role) || u.Role == events.RoleAuditor && p.SignInOnly), RulesInvalid,
				"a passkey was altered, or was registered for a role that cannot have it")
		}
	}
	a.rules.passkeys[u.Identity()] = d.Passkeys
}

// retainPasskeys deletes the passkeys of every user whose identity is not in `left`.
func (r *rules) retainPasskeys(left map[string]bool) {
	maps.DeleteFunc(r.passkeys, func(whose string, _ []events.Passkey) bool { return !left[whose] })
}

// hasSigningKey reports whether key is a current or retired key of u. If isPasskey is set, it
// instead reports whether key is one of the passkeys with which u may sign.
func (r *rules) hasSigningKey(u events.User, key string, isPasskey bool) bool {
	if !isPasskey {
		return r.keys[key] == u.Identity()
	}
	return slices.ContainsFunc(r.passkeys[u.Identity()], func(k events.Passkey) bool { return k.PublicKey == key && !k.SignInOnly })
}

// signingKeys returns the keys and passkeys that u is currently allowed to sign with. The `named`
// argument is the public key that the signature claims to have been made with.
func (a *Audit) signingKeys(u events.User, named string) policy.Keys {
	passkeys := slices.DeleteFunc(slices.Clone(a.rules.passkeys[u.Identity()]), func(p events.Passkey) bool { return p.SignInOnly })
	return policy.Keys{Public: u.KeyNamed(named, a.now), Passkeys: passkeys}
}
