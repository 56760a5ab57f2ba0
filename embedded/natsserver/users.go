package natsserver

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
)

// CheckUsers validates the names, roles and keys in a user list, and checks for reserved names and
// duplicates. It joins all of the problems that it finds into a single error.
func CheckUsers(users []events.User) error {
	var errs []error
	names, keys, ids := map[events.Actor]bool{}, map[string]bool{}, map[string]bool{}
	for i, u := range users {
		addError := func(format string, args ...any) {
			errs = append(errs, fmt.Errorf("user %d (%s/%s): "+format, append([]any{i + 1, u.Tenant, u.Principal}, args...)...))
		}
		if !events.ValidToken(string(u.Tenant)) {
			addError("tenant: must be 1 to 64 characters from a-z 0-9 - _")
		}
		if !events.ValidToken(string(u.Principal)) || u.Principal == events.SystemPrincipal {
			addError("principal: must be 1 to 64 characters from a-z 0-9 - _, and must not be a reserved name")
		}
		if Verbs(u.Role) == nil {
			addError("role: unknown role")
		}
		if !isUserKey(u.PublicKey) {
			addError("public_key: must be a valid NATS user public key (nkey) of the type Ed25519")
		}
		if u.ID != "" && !isUserKey(u.ID) {
			addError("user_id: must be the user's original public key")
		}
		if u.FormerKey != "" && (!isUserKey(u.FormerKey) || u.FormerKey == u.PublicKey || keys[u.FormerKey] || u.FormerUntil == 0) {
			addError("former_key: must be one of this user's previous keys, and requires former_until to be set")
		}
		if keys[u.PublicKey] {
			addError("public_key: already used by another user")
		} else if ids[u.Identity()] {
			addError("duplicate identity: another user has the same original key (in public_key or user_id)")
		}
		ids[u.Identity()] = true
		if name := events.ActorOf(u.Tenant, u.Principal); names[name] {
			addError("principal: the same name is listed twice")
		} else {
			names[name] = true
		}
		keys[u.PublicKey] = true
		if u.FormerKey != "" {
			keys[u.FormerKey] = true
		}
		if len(u.Operations) > 0 && u.Role != events.RoleExecutor {
			addError("operations: allowed only for users with the executor role")
		}
		if err := events.CheckGroups(u.Groups); err != nil {
			addError("groups: %v", err)
		}
		if u.Log != nil && u.Role != events.RoleAuditor {
			addError("log: allowed only for users with the auditor role")
		}
		for _, op := range u.Operations {
			if op != AllOperations && !events.ValidToken(op) {
				addError("operations: each item must be an operation name or %q", AllOperations)
			}
		}
	}
	if err := errors.Join(append(errs, events.CheckEmails(users))...); err != nil {
		return fmt.Errorf("users: %w", err)
	}
	return nil
}

func isSameUser(a, b events.User) bool {
	return a.Tenant == b.Tenant && a.Principal == b.Principal && a.Role == b.Role && a.PublicKey == b.PublicKey && a.ReadsLog() == b.ReadsLog() && a.ExpiresAt == b.ExpiresAt &&
		slices.Equal(a.Operations, b.Operations)
}

// isUserKey reports whether text is a user's public Ed25519 key. nkeys also accepts the longer
// post-quantum keys, but the log has no format for them, and earlier releases reject them.
func isUserKey(text string) bool {
	const ed25519Length = 56
	return len(text) == ed25519Length && nkeys.IsValidPublicUserKey(text)
}
