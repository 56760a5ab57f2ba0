package audit

import (
	"cmp"

	"github.com/effectd/effectd/events"
)

// A principal name can be reassigned, so it can belong to different users over time. A generation
// number tells these users apart, and a user does not inherit anything from the name's earlier
// users. Log format 1 does not distinguish between generations.

// currentGeneration returns the generation of the name's current user. If the name is unassigned,
// it returns the generation that the next user will have.
func (r *rules) currentGeneration(name events.Actor) int {
	n := len(r.generations[name])
	if _, has := r.users[name]; has && n > 0 {
		return n - 1
	}
	return n
}

// isCurrentGeneration reports whether the name currently belongs to the user of the given
// generation.
func (r *rules) isCurrentGeneration(name events.Actor, generation int) bool {
	u, has := r.users[name]
	had := r.generations[name]
	return r.format < 2 || has && generation < len(had) && had[generation] == u.Identity()
}

// recordNewUsers starts a new generation for each principal name whose user is not the same as in
// `before`. It is called when the user list changes, and when the log is upgraded to format 2.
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

// expectedUserID returns the value that `user_id` must have in the context of an effect that u
// requested.
func (r *rules) expectedUserID(u events.User) string {
	if r.format < 2 {
		return ""
	}
	return u.Identity()
}

// isOwnedBy reports whether u prepared the effect, even if u had a different principal name at the
// time.
func (e *effectRecord) isOwnedBy(u events.User) bool {
	return e.actor() == events.ActorOf(u.Tenant, u.Principal) || e.Prepared.Context.Auth.UserID == u.Identity()
}

// isOwnedByCurrentUser reports whether the effect's principal name still belongs to the user who
// prepared the effect.
func (a *Audit) isOwnedByCurrentUser(e *effectRecord) bool {
	return a.rules.isCurrentGeneration(e.actor(), e.Owner)
}

// canUseTask reports whether the user who currently has the given principal name is allowed to use
// task t. A task can list a name as a holder before any user has that name. As long as the name
// remains unassigned, the result applies to the next user who receives it.
func (a *Audit) canUseTask(t *task, name events.Actor) bool {
	generation, named := t.Holders[name]
	granted := cmp.Or(t.Granted[name], t.Opened)
	awaited := generation == len(a.rules.generations[name])
	return named && (awaited || a.rules.isCurrentGeneration(name, generation)) && !a.wasHolderRemovedAfter(t, name, granted)
}

// isOpenedBy reports whether task t was opened by the user who currently has the given principal
// name.
func (a *Audit) isOpenedBy(t *task, name events.Actor) bool {
	return t.By == name && a.rules.isCurrentGeneration(name, t.Opener)
}
