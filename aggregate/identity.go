package aggregate

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A user name can be reassigned to a different user, who does not inherit the previous user's
// effects, runs or tasks. Log format 1 does not distinguish between users who have had the same
// name.

// A Tenure records a period during which a name belonged to a particular user. The period ended
// when the name was reassigned or removed from the user list.
type Tenure struct {
	UserID string          `json:"user_id"`
	Until  events.Position `json:"until"`
	At     events.Instant  `json:"at"` // ledger time at which the tenure ended
}

// isSameUser reports whether a name still belongs to the user who had it at some point in the past.
// The `past` predicate identifies that point: the first [Tenure] that it matches is compared with
// the name's current user. If no tenure matches, the name has not been reassigned since, and
// isSameUser returns true.
func (s *State) isSameUser(name events.Actor, past func(Tenure) bool) bool {
	former := s.rules.former[name]
	i := slices.IndexFunc(former, past)
	if i < 0 {
		return true
	}
	u, known := s.User(name)
	return known && u.Identity() == former[i].UserID
}

// identityPosition returns the log position to record for later ownership checks, which is normally
// pos. In log format 1 it returns zero, because that format does not distinguish between users who
// have had the same name.
func (s *State) identityPosition(pos events.Position) events.Position {
	if s.Format() < 2 {
		return events.Position{}
	}
	return pos
}

// isOwnerSince reports whether a name's current user owns an object, such as a task, that was
// assigned to the name at the given log position. If the name did not belong to anyone at that
// position, the object is owned by the next user who was given the name.
func (s *State) isOwnerSince(name events.Actor, got events.Position) bool {
	return s.isSameUser(name, func(t Tenure) bool { return got.Less(t.Until) })
}

// IsRequester reports whether the user who currently has the name is the same user who made a
// request under that name at the given time.
func (s *State) IsRequester(name events.Actor, at events.Instant) bool {
	return s.isSameUser(name, func(t Tenure) bool { return at <= t.At })
}

// Owned reports whether the effect's principal name still belongs to the user who prepared the
// effect.
func (s *State) Owned(e *Effect) bool {
	u, known := s.User(e.Actor())
	if id := e.Prepared.Context.Auth.UserID; id != "" {
		return known && u.Identity() == id
	}
	return known && s.isOwnerSince(e.Actor(), events.Position{})
}

// isOwnedBy reports whether u prepared the effect, under any name.
func (e *Effect) isOwnedBy(u events.User) bool {
	return e.Tenant == u.Tenant && (e.Principal == u.Principal || e.Prepared.Context.Auth.UserID == u.Identity())
}

// wasRequestedBy reports whether u is the effect's producer, or the operator who requested the attempt.
func (e *Effect) wasRequestedBy(u events.User) bool {
	if r := e.Prepared.Binding.Retry; r != nil && r.ByUserID != "" {
		return r.ByUserID == u.Identity() || r.By == events.ActorOf(u.Tenant, u.Principal) || e.isOwnedBy(u)
	}
	return e.isOwnedBy(u)
}

// Holds reports whether the user who currently has the given name is allowed to use the task.
func (s *State) Holds(t *Task, name events.Actor) bool {
	granted := t.grantPosition(name)
	return t.Holds(name) && s.isOwnerSince(name, granted) && !wasHolderRemovedAfter(s.taskWithAncestors(t.Tenant, t.Parent), name, granted)
}

// activeHolders returns the names of the task's holders, omitting any name whose current user is
// not allowed to use the task.
func (s *State) activeHolders(t *Task) []events.Actor {
	return slices.DeleteFunc(slices.Clone(t.Holders), func(h events.Actor) bool { return !s.Holds(t, h) })
}

// hasOpened reports whether the task was opened by the user who currently has the given name.
func (s *State) hasOpened(t *Task, name events.Actor) bool {
	return t.OpenedBy == name && s.isOwnerSince(name, t.Opened)
}

// isOpener reports whether the user has the authority of a task's opener. That authority comes from
// the parent, so it ends when the user no longer holds the parent.
func (s *State) isOpener(t *Task, name events.Actor) bool {
	if !s.hasOpened(t, name) {
		return false
	}
	parent := s.Task(t.Tenant, t.Parent)
	return parent == nil || s.Holds(parent, name)
}

// Began reports whether the caller started the run, and has it to itself.
func (s *State) Began(r *Run, c Caller) bool {
	return r != nil && !r.IsShared && r.Tenant == c.Tenant && r.Principal == c.Principal && s.isOwnerSince(c.Actor(), r.Opened)
}

// OwnsCollected reports whether a collected effect belongs to the caller. Its record has only the producer's
// name, so that name must not have changed hands since the run began.
func (s *State) OwnsCollected(c Caller, left *Causal) bool {
	r := s.Run(left.Tenant, left.RunID)
	return r != nil && left.Tenant == c.Tenant && left.Principal == c.Principal && s.isOwnerSince(c.Actor(), r.Opened)
}

// Whose maps every current and retired key to the identity of the key's owner.
func (s *State) Whose() map[string]string { return s.rules.keyOwners() }

// keyOwners maps every current and retired key to the identity of the key's owner.
func (r *rules) keyOwners() map[string]string {
	all := make(map[string]string, len(r.keys)+len(r.access.Users))
	maps.Copy(all, r.keys)
	for _, u := range r.access.Users {
		all[u.PublicKey], all[u.Identity()] = u.Identity(), u.Identity()
	}
	return all
}

// ownsKey reports whether key is a current or retired key of u.
func (r *rules) ownsKey(u events.User, key string) bool {
	return key == u.PublicKey || key == u.Identity() || r.keys[key] == u.Identity()
}

// withTenures returns a copy of the rules with a [Tenure] added for each user whose name is removed
// or reassigned by the new user list.
func (r *rules) withTenures(d events.AccessChanged, until events.Position, at events.Instant) *rules {
	next := map[events.Actor]string{}
	for _, u := range d.Users {
		next[events.ActorOf(u.Tenant, u.Principal)] = u.Identity()
	}
	n := *r
	n.keys = r.keyOwners()
	for _, u := range d.Users {
		delete(n.keys, u.PublicKey)
		delete(n.keys, u.Identity())
	}
	n.former = maps.Clone(r.former)
	for name, u := range r.users {
		if next[name] == u.Identity() {
			continue
		}
		if n.former == nil {
			n.former = map[events.Actor][]Tenure{}
		}
		before := n.former[name]
		// If the previous tenure belongs to the same user, the name was given back to that user, so
		// replace that tenure.
		if last := len(before) - 1; last >= 0 && before[last].UserID == u.Identity() {
			before = before[:last]
		}
		n.former[name] = append(slices.Clip(before), Tenure{UserID: u.Identity(), Until: until, At: at})
	}
	return &n
}

// checkIdentities validates a new user list. It rejects the list if two names share one identity.
// It also rejects the list if a key has moved to another user, because that user could then approve
// requests that were made with the same key. In log format 1, fields that the format cannot store
// are rejected too.
func (s *State) checkIdentities(users []events.User) *wire.Error {
	if s.Format() < 2 {
		if slices.ContainsFunc(users, func(u events.User) bool { return u.Log != nil || u.ID != "" || u.ExpiresAt != 0 || u.FormerKey != "" }) {
			return wire.FieldError(wire.Unsupported, "users", "the fields \"log\", \"user_id\", \"expires_at\" and "+
				"\"former_key\" require log format 2; remove them or, once every node is running this version, run "+
				"effectd ledger upgrade")
		}
		return nil
	}
	names, whose := map[string]events.Actor{}, s.rules.keyOwners()
	for _, u := range users {
		name := events.ActorOf(u.Tenant, u.Principal)
		if other, twice := names[u.Identity()]; twice {
			return wire.FieldError(wire.InvalidRequest, "users", "a current or former key of "+string(name)+" also belongs to "+string(other)+"; create a new key")
		}
		names[u.Identity()] = name
		for _, key := range []string{u.PublicKey, u.Identity(), u.FormerKey} {
			if key == "" {
				continue
			}
			if who, known := whose[key]; known && who != u.Identity() {
				return wire.FieldError(wire.InvalidRequest, "users", "key "+key+" of user "+string(name)+" already belongs to another current or former user; create a new key. If the two users are the same, set user_id: "+who)
			}
			whose[key] = u.Identity()
		}
	}
	return nil
}
