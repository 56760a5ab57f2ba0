package audit

import (
	"cmp"

	"github.com/effectd/effectd/events"
)

// A name can belong to several users in succession. Each of them is identified by a generation
// number, and inherits nothing from earlier generations. Log format 1 does not distinguish
// generations.

// generation returns the generation of the name's current user. If the name is unassigned, it
// returns the generation that the next user will have.
func (r *rules) generation(name events.Actor) int {
	n := len(r.generations[name])
	if _, has := r.users[name]; has && n > 0 {
		return n - 1
	}
	return n
}

// isCurrent reports whether the name currently belongs to the user of the given generation.
func (r *rules) isCurrent(name events.Actor, generation int) bool {
	u, has := r.users[name]
	had := r.generations[name]
	return r.format < 2 || has && generation < len(had) && had[generation] == u.Identity()
}

// recordNewUsers starts a generation for each user who was assigned a name by a new user list or by
// the upgrade to log format 2.
func (r *rules) recordNewUsers(before map[events.Actor]events.User) {
	if r.format < 2 {
		return
	}
	for name, u := range r.users {
		r.keys[u.PublicKey], r.keys[u.Identity()] = u.Identity(), u.Identity()
		if was, stayed := before[name]; !stayed || was.Identity() != u.Identity() {
			r.generations[name] = append(r.generations[name], u.Identity())
		}
	}
}

// claimKeys records u as the owner of u's keys. It returns false if any of the keys belonged to
// another user.
func (r *rules) claimKeys(u events.User) bool {
	if r.format < 2 {
		return true
	}
	for _, key := range []string{u.PublicKey, u.Identity()} {
		if whose, known := r.keys[key]; known && whose != u.Identity() {
			return false
		}
		r.keys[key] = u.Identity()
	}
	return true
}

// userID returns the user_id that an effect's context must record for u.
func (r *rules) userID(u events.User) string {
	if r.format < 2 {
		return ""
	}
	return u.Identity()
}

// ownedBy reports whether u prepared the effect, under any name.
func (e *effectRecord) ownedBy(u events.User) bool {
	return e.actor() == events.ActorOf(u.Tenant, u.Principal) || e.Prepared.Context.Auth.UserID == u.Identity()
}

// isOwned reports whether the effect's principal name still belongs to the user who prepared the
// effect.
func (a *Audit) isOwned(e *effectRecord) bool { return a.rules.isCurrent(e.actor(), e.Owner) }

// mayUse reports whether the name's current user may use a task. If the name has been unassigned
// ever since it was added to the task's holders, the result applies to the name's next user.
func (a *Audit) mayUse(t *task, name events.Actor) bool {
	generation, named := t.Holders[name]
	granted := cmp.Or(t.Granted[name], t.Opened)
	awaited := generation == len(a.rules.generations[name])
	return named && (awaited || a.rules.isCurrent(name, generation)) && !a.isRemovedAfter(t, name, granted)
}

// openedBy reports whether the name's current user opened a task.
func (a *Audit) openedBy(t *task, name events.Actor) bool {
	return t.By == name && a.rules.isCurrent(name, t.Opener)
}
