package audit

import (
	"cmp"

	"github.com/effectd/effectd/events"
)

// A name can belong to several users in succession, who are numbered by generation. A user does not
// inherit anything from an earlier generation. Log format 1 does not distinguish them.

// generation returns the generation of the name's current user or, if it has none, of its next
// user.
func (l *rules) generation(name events.Actor) int {
	n := len(l.generations[name])
	if _, has := l.users[name]; has && n > 0 {
		return n - 1
	}
	return n
}

// isCurrent reports whether the name currently belongs to the user of the given generation.
func (l *rules) isCurrent(name events.Actor, generation int) bool {
	u, has := l.users[name]
	had := l.generations[name]
	return l.format < 2 || has && generation < len(had) && had[generation] == u.Identity()
}

// recordNewUsers records the users who gained a name through a new user list or an upgrade to
// format 2.
func (l *rules) recordNewUsers(before map[events.Actor]events.User) {
	if l.format < 2 {
		return
	}
	for name, u := range l.users {
		l.keys[u.PublicKey], l.keys[u.Identity()] = u.Identity(), u.Identity()
		if was, stayed := before[name]; !stayed || was.Identity() != u.Identity() {
			l.generations[name] = append(l.generations[name], u.Identity())
		}
	}
}

// claimKeys records a user's keys, and reports false if one of them belonged to another user.
func (l *rules) claimKeys(u events.User) bool {
	if l.format < 2 {
		return true
	}
	for _, key := range []string{u.PublicKey, u.Identity()} {
		if whose, known := l.keys[key]; known && whose != u.Identity() {
			return false
		}
		l.keys[key] = u.Identity()
	}
	return true
}

// userID returns the user_id that an effect's context must record for u.
func (l *rules) userID(u events.User) string {
	if l.format < 2 {
		return ""
	}
	return u.Identity()
}

// ownedBy reports whether u prepared the effect, under any name.
func (e *effectRecord) ownedBy(u events.User) bool {
	return e.actor() == events.ActorOf(u.Tenant, u.Principal) || e.Prepared.Context.Auth.UserID == u.Identity()
}

// isOwned reports whether the user who prepared an effect still has the same name.
func (a *Audit) isOwned(e *effectRecord) bool { return a.rules.isCurrent(e.actor(), e.Owner) }

// mayUse reports whether the name's current user may use a task. If the name has had no user since
// it became a holder, the result applies to the name's next user.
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
