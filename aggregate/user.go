package aggregate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Users
//
// Requests and tasks name their users, but a name can be reassigned to a different user, who does
// not inherit the previous user's effects, runs or tasks. The ledger therefore distinguishes a name
// from an identity, which survives the rotation of a key. A [Tenure] records until when a name had
// an earlier identity. Log format 1 does not distinguish between users who have had the same name.
//
// For example, the owner removes the producer acme/billing, and later gives that name to a new
// user. The old tasks still list acme/billing as a holder, but [State.Holds] is false for the new
// user, and [State.Owned] is false for the old effects.
//
// The chapter also keeps the other means by which a user is recognized: passkeys, bearer tokens,
// and the account at an OpenID provider that is pinned at the first sign-in. They are dropped when
// their user is removed. A key never moves to another user, who could otherwise approve requests
// that were made with it. Counting distinct approvers (A15) relies on that.
//
// The chapter has no other file. [ChangeAccess] is decided in configuration_commands.go,
// [draft.requireUser] in core.go checks a caller's role, and view.go decides who may read an
// effect. See specification section 12, and "Passkeys" in section 11.
//
// Replay: Apply reaches the methods of [rules], [State.Owned], [State.Holds], [State.isOwnerSince],
// [State.identityPosition], their helpers, and the lookups of tokens. The commands, the validation of a user
// list and the other predicates only decide new commands or serve reads. aggregate/audit rechecks
// these rules in its users.go, rules.go, passkeys.go, tokens.go and accounts.go, which need the
// same change.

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
	if s.Format() < formatWithUserIDs {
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
// requests that were made with the same key.
func (s *State) checkIdentities(users []events.User) *wire.Error {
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

// PinAccount binds the user who has an email address to an account at an OpenID provider. It is a
// no-op if the user is already bound to that account, and is refused if either is bound to another.
type PinAccount struct {
	Email   string
	Account events.Account
}

// UserWithEmail returns the user who has a normalized email address.
func (s *State) UserWithEmail(address string) (events.User, bool) {
	i := slices.IndexFunc(s.Users(), func(u events.User) bool { return u.Email == address })
	if address == "" || i < 0 {
		return events.User{}, false
	}
	return s.User(events.ActorOf(s.Users()[i].Tenant, s.Users()[i].Principal))
}

// PinnedAccount returns the account with which a user first signed in, or the zero value.
func (s *State) PinnedAccount(u events.User) events.Account { return s.rules.accounts[u.Identity()] }

func (c PinAccount) decide(tx *draft) *wire.Error {
	u, known := tx.s.UserWithEmail(c.Email) // before log format 4, no user has an address
	switch pinned := tx.s.PinnedAccount(u); {
	case !c.Account.IsValid():
		return wire.FieldError(wire.InvalidRequest, "account", "the issuer or the subject is empty or too long")
	case !known || u.Expired(tx.in.At):
		return wire.NewError(wire.Forbidden, "no current user has this email address")
	case pinned == c.Account:
		tx.d.Repeat = true
		return nil
	case pinned != events.Account{}:
		return wire.NewError(wire.Forbidden, "another account has signed in with this email address before")
	case slices.Contains(slices.Collect(maps.Values(tx.s.rules.accounts)), c.Account):
		return wire.NewError(wire.Forbidden, "this account has signed in with another user's email address before")
	}
	tx.emit(systemSubject, events.AccountPinned{User: events.ActorOf(u.Tenant, u.Principal), Account: c.Account})
	return nil
}

// checkEmails returns an error if the user list has an invalid email address.
func checkEmails(users []events.User) *wire.Error {
	if err := events.CheckEmails(users); err != nil {
		return wire.FieldError(wire.InvalidRequest, "users", err.Error())
	}
	return nil
}

// withAccount returns a copy of the rules in which a user is bound to an account.
func (r *rules) withAccount(d events.AccountPinned) *rules {
	u, known := r.users[d.User]
	if !known {
		return r
	}
	n := *r
	n.accounts = map[string]events.Account{}
	maps.Copy(n.accounts, r.accounts)
	n.accounts[u.Identity()] = d.Account
	return &n
}

// withoutOrphanedAccounts returns the rules without the accounts of the users who have been removed,
// or whose email address has changed, since the rules `before`.
func (r *rules) withoutOrphanedAccounts(before *rules) *rules {
	if len(r.accounts) == 0 {
		return r
	}
	addresses := map[string]string{}
	for _, u := range before.access.Users {
		addresses[u.Identity()] = u.Email
	}
	n := *r
	n.accounts = map[string]events.Account{}
	for _, u := range r.access.Users {
		if a, pinned := r.accounts[u.Identity()]; pinned && addresses[u.Identity()] == u.Email {
			n.accounts[u.Identity()] = a
		}
	}
	return &n
}

// ExposedOnly reports whether the policy limits the caller to the exposed fields of an effect's
// payload, and if so returns those fields. Callers must still check [State.MaySee].
func (s *State) ExposedOnly(c Caller, e *Effect) (fields events.Raw, limited bool) {
	user, _ := s.User(c.Actor())
	op := s.contract(&e.Prepared.Binding)
	if user.Role == events.RoleProducer || op == nil {
		return nil, false
	}
	context := s.policyContext(e, op.Contract)
	if d, _ := s.authorize(policy.ActionObserve, user, op.Contract, context); d.Allow && s.rules.policy.ShowsPayload(d.Determining) {
		return nil, false
	}
	return exposedFields(context), true
}

// MaxPasskeys is the maximum number of passkeys per user.
const MaxPasskeys = 16

// Passkeys returns a user's passkeys. The caller must not modify them.
func (s *State) Passkeys(u events.User) []events.Passkey { return s.rules.passkeys[u.Identity()] }

// SigningPasskeys returns the passkeys with which a user may sign statements.
func (s *State) SigningPasskeys(u events.User) []events.Passkey {
	return slices.DeleteFunc(slices.Clone(s.Passkeys(u)), func(p events.Passkey) bool { return p.SignInOnly })
}

// signingKeys returns the keys that a user may sign with.
func (tx *draft) signingKeys(u events.User, s policy.Signed) policy.Keys {
	return policy.Keys{Public: u.KeyNamed(s.PublicKey, tx.in.At), Passkeys: tx.s.SigningPasskeys(u)}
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
func (c AddPasskey) decide(tx *draft) *wire.Error {
	u, known := tx.s.User(c.User)
	c.Passkey.SignInOnly = c.Passkey.SignInOnly || !Signs(u.Role)
	switch {
	case !known || u.Identity() != c.UserID:
		return wire.FieldError(wire.InvalidRequest, "user", string(c.User)+" is not the user who was invited; create a new invitation")
	case !CanHavePasskeys(u.Role):
		return wire.FieldError(wire.InvalidRequest, "user", "only approvers, operators and auditors can have passkeys")
	}
	if err := policy.CheckPasskey(c.Passkey); err != nil {
		return wire.FieldError(wire.InvalidRequest, "passkey", err.Error())
	}
	has := tx.s.rules.passkeys[u.Identity()]
	if holder, taken := tx.s.HolderOf(c.Passkey.ID); taken {
		if i := slices.IndexFunc(has, func(p events.Passkey) bool { return p.ID == c.Passkey.ID }); i >= 0 && has[i].PublicKey == c.Passkey.PublicKey {
			tx.d.Repeat = true
			return nil
		}
		return wire.FieldError(wire.InvalidRequest, "passkey", "the passkey is already registered for "+string(events.ActorOf(holder.Tenant, holder.Principal)))
	}
	// Users cannot share a key, or one key could count as two approvers.
	for _, other := range tx.s.Users() {
		if other.Identity() != u.Identity() && tx.s.rules.hasSigningKey(other, c.Passkey.PublicKey, true) {
			return wire.FieldError(wire.InvalidRequest, "passkey", "the public key is already registered for "+string(events.ActorOf(other.Tenant, other.Principal)))
		}
	}
	if len(has) >= MaxPasskeys {
		return wire.FieldError(wire.InvalidRequest, "passkey", "the user already has 16 passkeys; remove one first")
	}
	added := c.Passkey
	added.AddedAt = tx.in.At
	tx.emit(systemSubject, events.PasskeysChanged{User: c.User, Passkeys: append(slices.Clone(has), added)})
	return nil
}

// Signs reports whether users with role r can sign statements, such as approvals and settlements.
func Signs(r events.Role) bool { return r == events.RoleApprover || r == events.RoleOperator }

// CanHavePasskeys reports whether users with role r can register passkeys.
func CanHavePasskeys(r events.Role) bool { return Signs(r) || r == events.RoleAuditor }

// decide removes a user's passkey, for example after the device is lost.
func (c RemovePasskey) decide(tx *draft) *wire.Error {
	u, known := tx.s.User(c.User)
	if !known {
		return wire.FieldError(wire.InvalidRequest, "user", "user "+string(c.User)+" does not exist")
	}
	has := tx.s.rules.passkeys[u.Identity()]
	left := slices.DeleteFunc(slices.Clone(has), func(p events.Passkey) bool { return p.ID == c.ID })
	if len(left) == len(has) {
		tx.d.Repeat = true
		return nil
	}
	tx.emit(systemSubject, events.PasskeysChanged{Attribution: loggable(c.Attribution), User: c.User, Passkeys: left})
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

// MaxTokens is the maximum number of unexpired bearer tokens that a user may have.
const MaxTokens = 100

// AddToken registers a bearer token for the user whose identity is UserID. It is a no-op if the
// token is already registered.
type AddToken struct {
	Token       events.Token
	UserID      string
	Attribution events.Attribution
}

// RemoveToken revokes a bearer token. It is a no-op if the user does not have the token.
type RemoveToken struct {
	User        events.Actor
	ID          string
	Attribution events.Attribution
}

// Token returns the token with the given ID and reports whether it exists. The returned token may
// have expired.
func (s *State) Token(id string) (events.Token, bool) {
	t, ok := s.rules.tokens[id]
	return t, ok
}

// Tokens returns the tokens of all users, sorted by user and then by ID.
func (s *State) Tokens() []events.Token {
	return slices.SortedFunc(maps.Values(s.rules.tokens), func(a, b events.Token) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.ID, b.ID))
	})
}

// Bearer returns the user who owns the token with the given digest, if the token is valid at the
// given time.
func (s *State) Bearer(sha256 events.Digest, at events.Instant) (events.User, *wire.Error) {
	t, known := s.rules.tokens[events.TokenID(sha256)]
	u := s.rules.users[t.User]
	switch {
	case !known || t.SHA256 != sha256:
		return events.User{}, wire.NewError(wire.Unauthenticated, "the token is unknown or was revoked")
	case t.Expired(s.wallNow(at)):
		return events.User{}, wire.NewError(wire.Unauthenticated, "the token expired at "+t.ExpiresAt.String())
	case u.Expired(s.wallNow(at)):
		return events.User{}, wire.NewError(wire.Unauthenticated, "the token belongs to a user whose access expired at "+u.ExpiresAt.String())
	}
	return u, nil
}

func (c AddToken) decide(tx *draft) *wire.Error {
	u, known := tx.s.User(c.Token.User)
	existing, taken := tx.s.Token(c.Token.ID)
	switch {
	case !known || u.Identity() != c.UserID:
		return wire.FieldError(wire.InvalidRequest, "user", "user "+string(c.Token.User)+" is not in the ledger's user list, or is listed with a different key; to load the current user list, run effectd policy apply")
	case !events.ValidDigest(string(c.Token.SHA256)) || c.Token.ID != events.TokenID(c.Token.SHA256):
		return wire.FieldError(wire.InvalidRequest, "token", "the token ID must be a prefix of the token's SHA-256 digest")
	case taken && existing == c.Token:
		tx.d.Repeat = true
		return nil
	case taken:
		return wire.FieldError(wire.InvalidRequest, "token", "another token already has this ID; create a new token")
	case c.Token.Expired(tx.s.wallNow(tx.in.At)):
		return wire.FieldError(wire.InvalidRequest, "expires_at", "the token's expiry time is in the past; choose a later time")
	case u.Expired(tx.in.At):
		return wire.UserExpired(tx.s.head.Clock.WallTime(u.ExpiresAt))
	}
	count := 0
	for _, other := range tx.s.rules.tokens {
		if other.User == c.Token.User && !other.Expired(tx.s.wallNow(tx.in.At)) {
			count++
		}
	}
	if count >= MaxTokens {
		return wire.FieldError(wire.InvalidRequest, "user", fmt.Sprintf("the user already has %d tokens; revoke one with effectd user remove-token", MaxTokens))
	}
	tx.emit(systemSubject, events.TokenAdded{Attribution: loggable(c.Attribution), Token: c.Token})
	return nil
}

func (c RemoveToken) decide(tx *draft) *wire.Error {
	if token, known := tx.s.Token(c.ID); !known || token.User != c.User {
		tx.d.Repeat = true
		return nil
	}
	tx.emit(systemSubject, events.TokenRemoved{Attribution: loggable(c.Attribution), ID: c.ID, User: c.User})
	return nil
}

// applyTokenRemoved also remembers the token since log format 7, because an expired one disappears too.
func (s *State) applyTokenRemoved(d events.TokenRemoved) {
	n := s.rules.withoutTokens(func(t events.Token) bool { return t.ID == d.ID })
	if i, isKnown := slices.BinarySearch(n.removedTokens, d.ID); s.Format() >= formatWithRemovedTokens && !isKnown {
		n.removedTokens = slices.Insert(slices.Clone(n.removedTokens), i, d.ID)
	}
	if s.Format() >= formatWithRemovedTokens {
		s.head.Retractions++
	}
	s.setRules(n)
}

// isTokenRemoved reports whether e was requested with a bearer token that has been removed. For an effect from
// before log format 7, every missing token counts.
func (s *State) isTokenRemoved(e *Effect) bool {
	id := e.Prepared.Context.Auth.TokenID
	if _, exists := s.Token(id); id == "" || exists || s.Format() < formatWithRemovedTokens {
		return false
	}
	return s.HasRemovedToken(id) || e.PreparedIn.Less(s.head.Format7From)
}

// tokenExpiry returns the ledger time at which the work that a token has requested must end (invariant A42). A token
// that has disappeared without a removal has expired. A removed one only stops the ledger's retries.
func (s *State) tokenExpiry(id string) events.Instant {
	token, exists := s.Token(id)
	switch {
	case id == "", s.Format() < formatWithTokenExpiry, s.HasRemovedToken(id):
		return Never
	case !exists:
		return 0
	}
	return cmp.Or(s.head.Clock.ledgerExpiry(token.ExpiresAt), Never)
}

// tokenEnd is [State.tokenExpiry] for an attempt, whose binding may be from an earlier log format. The producer's
// token does not limit an operator's attempt, or the ledger's retries of one.
func (s *State) tokenEnd(e *Effect) events.Instant {
	end := s.tokenExpiry(e.Prepared.Context.Auth.TokenID)
	for ; end != Never && e != nil; e = s.Effect(e.Prepared.Binding.Retry.Previous) {
		if e.retriedBy() == "" {
			return end
		}
		if e.retriedBy() != events.SystemActor {
			break
		}
	}
	return Never
}

// HasRemovedToken reports whether the token with the given ID was revoked in log format 7 or later.
func (s *State) HasRemovedToken(id string) bool {
	_, isRemoved := slices.BinarySearch(s.rules.removedTokens, id)
	return isRemoved
}

// withToken returns a copy of the rules that includes the new token. Any expired tokens that belong
// to the same user are removed.
func (r *rules) withToken(added events.Token, at events.Instant) *rules {
	if _, known := r.users[added.User]; !known {
		return r
	}
	n := r.withoutTokens(func(t events.Token) bool { return t.User == added.User && t.Expired(at) })
	n.tokens[added.ID] = added
	return n
}

// withoutTokens returns a copy of the rules that omits the tokens for which `match` returns true.
func (r *rules) withoutTokens(match func(events.Token) bool) *rules {
	n := *r
	n.tokens = make(map[string]events.Token, len(r.tokens))
	for id, t := range r.tokens {
		if !match(t) {
			n.tokens[id] = t
		}
	}
	return &n
}

// withoutOrphanedTokens returns a copy of the rules that omits the tokens of former users. A
// user counts as former if, compared with the `before` rules, their name has been removed or
// reassigned to someone else.
func (r *rules) withoutOrphanedTokens(before *rules) *rules {
	return r.withoutTokens(func(t events.Token) bool { return r.users[t.User].Identity() != before.users[t.User].Identity() })
}
