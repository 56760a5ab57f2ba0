package rulesync

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// identifyUsers returns a copy of `users` with each row's identity and access to the log filled in. A
// row is matched to the first of the following that exists:
//   - the user that the row specifies with `user_id`
//   - the user of the same name in the log, if the row has that user's key or a key rotated from it
//   - any user who has ever had the row's key
//   - a new user
func identifyUsers(users []events.User, s *aggregate.State, rotated map[string]string) []events.User {
	if s.Format() < 2 {
		return slices.Clone(users)
	}
	out, owner := home.WithLogDefaults(users, s.Users()), s.Whose()
	for i := range out {
		u := &out[i]
		if u.ID != "" {
			continue
		}
		if known, ok := s.User(events.ActorOf(u.Tenant, u.Principal)); ok && isSameOrRotatedKey(rotated, u.PublicKey, known.PublicKey) {
			u.ID = known.Identity()
		} else {
			u.ID = owner[u.PublicKey]
		}
		if u.ID == u.PublicKey {
			u.ID = ""
		}
	}
	return out
}

// unchangedUsers returns the users whose identity, name and permissions match those recorded in the
// log. If the log does not have any users yet, it returns all of the given users.
func unchangedUsers(users []events.User, s *aggregate.State, rotated map[string]string) []events.User {
	if s.AccessRevision() == 0 {
		return users
	}
	return slices.DeleteFunc(identifyUsers(users, s, rotated), func(u events.User) bool {
		logged, ok := s.User(events.ActorOf(u.Tenant, u.Principal))
		same := logged.Identity() == u.Identity() || s.Format() < 2 && isSameOrRotatedKey(rotated, u.PublicKey, logged.PublicKey)
		return !ok || !same || logged.Role != u.Role || logged.ReadsLog() != u.ReadsLog()
	})
}

// reassignedNames returns the names that belong to one user in the log and to a different user in
// the new user list.
func reassignedNames(s *aggregate.State, table []events.User) (names []events.Actor) {
	for _, u := range table {
		name := events.ActorOf(u.Tenant, u.Principal)
		if known, ok := s.User(name); ok && known.Identity() != u.Identity() {
			names = append(names, name)
		}
	}
	return names
}

// isSameOrRotatedKey reports whether `key` is the same as `former`, or has replaced `former`
// through one or more key rotations.
func isSameOrRotatedKey(rotated map[string]string, key, former string) bool {
	for range len(rotated) + 1 {
		if key == former {
			return true
		}
		key = rotated[key]
	}
	return false
}

// pendingRotations returns the key rotations that the log has not recorded yet.
func pendingRotations(rotated map[string]string, logged []events.User) map[string]string {
	left := maps.Clone(rotated)
	for _, u := range logged {
		for key := u.PublicKey; left[key] != ""; {
			before := left[key]
			delete(left, key)
			key = before
		}
	}
	if len(left) == 0 {
		return nil
	}
	return left
}
