package natsserver

import (
	"encoding/base64"
	"fmt"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
)

// An authenticator checks every connection against a table of keys, which can be replaced
// atomically (invariants N1 and N7). We cannot use the server's built-in way of reloading users,
// because it has a race with client traffic.
type authenticator struct {
	table      atomic.Pointer[keyTable]
	loaded     chan struct{} // closed once the user list has been loaded
	markLoaded func()
	onExpired  atomic.Pointer[func(events.User)] // see [Server.OnExpiredUser]
	gate       atomic.Pointer[consumerGate]      // that of the most recent server

	mu       sync.Mutex // serializes table updates
	accounts map[string]*server.Account
	services map[string]*identity
}

func newAuthenticator(usersLater bool) *authenticator {
	a := &authenticator{loaded: make(chan struct{})}
	a.markLoaded = sync.OnceFunc(func() { close(a.loaded) })
	if !usersLater {
		a.markLoaded()
	}
	return a
}

// find returns the identity for a key, or nil. If the user list has not been loaded yet, find
// blocks until the list is loaded or the handshake times out.
func (a *authenticator) find(key string) *identity {
	if id := (*a.table.Load())[key]; id != nil {
		return id
	}
	select {
	case <-a.loaded:
	case <-time.After(2 * authTimeoutSeconds * time.Second):
	}
	return (*a.table.Load())[key]
}

// A keyTable maps public keys to identities. It is immutable once published.
type keyTable map[string]*identity // keyed by public key

type identity struct {
	key         nkeys.KeyPair   // public key only
	account     *server.Account // unless the user [hasOwnAccount]
	permissions *server.Permissions
	user        events.User    // zero for a service
	until       events.Instant // when the key expires, or 0 if it never does
	local       bool           // accepted only on in-process connections
}

// Check implements server.Authentication.
func (a *authenticator) Check(c server.ClientAuthentication) bool {
	if a.table.Load() == nil || c.Kind() != server.CLIENT || c.GetOpts().Nkey == "" {
		return false
	}
	id := a.find(c.GetOpts().Nkey)
	if id == nil || !id.verify(c.GetNonce(), c.GetOpts().Sig) {
		return false
	}
	if addr := c.RemoteAddress(); id.local && (addr == nil || addr.Network() != "pipe") {
		return false
	}
	var deadline time.Time // zero means no deadline
	if id.until != 0 {
		deadline = id.until.Time()
	}
	if now := time.Now(); !deadline.IsZero() && !now.Before(deadline) {
		if f := a.onExpired.Load(); f != nil && id.user.Expired(events.InstantOf(now)) {
			(*f)(id.user)
		}
		return false
	}
	account := a.accountOf(id)
	if account == nil {
		return false
	}
	// Set the permissions in a separate, earlier call. `RegisterUser` does not report an error if
	// it fails to add the client to the account, and the permissions must apply even then.
	c.RegisterUser(&server.User{Permissions: id.permissions})
	c.RegisterUser(&server.User{Permissions: id.permissions, Account: account, ConnectionDeadline: deadline})
	return true
}

// accountOf returns the account that a connection joins, or nil if the server cannot provide it.
func (a *authenticator) accountOf(id *identity) *server.Account {
	if !hasOwnAccount(id.user) {
		return id.account
	}
	gate := a.gate.Load()
	account, err := gate.accountOf(id.user)
	if err != nil {
		gate.log.Error("cannot create the NATS account of an auditor", "tenant", id.user.Tenant, "principal", id.user.Principal, "error", err)
	}
	return account
}

// verify reports whether sig is the identity's signature of the connection's nonce.
func (id *identity) verify(nonce []byte, sig string) bool {
	if len(nonce) == 0 || sig == "" {
		return false
	}
	raw, err := base64.RawURLEncoding.DecodeString(sig)
	if err != nil {
		if raw, err = base64.StdEncoding.DecodeString(sig); err != nil {
			return false
		}
	}
	return id.key.Verify(nonce, raw) == nil
}

// replaceUsers builds a key table for the given users and makes it the current table. It returns
// the previous table, or nil on the first call.
func (a *authenticator) replaceUsers(users []events.User) (before keyTable, err error) {
	if err := CheckUsers(users); err != nil {
		return nil, err
	}
	next := make(keyTable, len(users)+len(a.services))
	for _, u := range users {
		if err := a.addUserKey(next, u, u.PublicKey, u.ExpiresAt); err != nil {
			return nil, err
		}
		if u.FormerKey == "" {
			continue
		}
		until := u.FormerUntil
		if u.ExpiresAt != 0 {
			until = min(until, u.ExpiresAt)
		}
		if err := a.addUserKey(next, u, u.FormerKey, until); err != nil {
			return nil, err
		}
	}
	maps.Copy(next, a.services)
	if old := a.table.Swap(&next); old != nil {
		before = *old
	}
	return before, nil
}

// addUserKey authorizes one of a user's keys until the given time.
func (a *authenticator) addUserKey(to keyTable, u events.User, public string, until events.Instant) error {
	if a.services[public] != nil {
		return fmt.Errorf("users: %s/%s: public_key is reserved for the ledger itself", u.Tenant, u.Principal)
	}
	key, err := nkeys.FromPublicKey(public)
	if err != nil {
		return fmt.Errorf("users: %s/%s: %w", u.Tenant, u.Principal, err)
	}
	to[public] = &identity{key: key, account: a.accounts[UsersAccount], permissions: embeddedPermissionsOf(u).toServerPermissions(), user: u, until: until}
	return nil
}

// users returns the users in the current table.
func (a *authenticator) users() (users []events.User) {
	for key, id := range *a.table.Load() {
		if !id.local && key == id.user.PublicKey {
			users = append(users, id.user)
		}
	}
	return users
}

// OnExpiredUser registers f to be called when an expired user is refused a connection, after proving that
// they have their key. f must not block.
func (s *Server) OnExpiredUser(f func(events.User)) { backendOf(s).authenticator.onExpired.Store(&f) }

// SetUsers replaces the user list. It disconnects the users who were removed or changed, and does
// not affect other connections. If the list is invalid, it returns all of the errors and changes
// nothing.
//
// SetUsers swaps the key table before it lists the connections, so it cannot miss a client that is
// just connecting. Any connection that was checked against the old table already has its nkey
// recorded, and therefore appears in the list.
func (s *Server) SetUsers(users []events.User) error {
	auth := backendOf(s).authenticator
	auth.mu.Lock()
	defer auth.mu.Unlock()
	before, err := auth.replaceUsers(users)
	if err != nil {
		return err
	}
	auth.markLoaded()
	after := *auth.table.Load()
	running := backendOf(s).nats.Load()
	if running == nil {
		return nil // no connections to close
	}
	conns, err := running.Connz(&server.ConnzOptions{Username: true, Limit: math.MaxInt32})
	if err != nil {
		return fmt.Errorf("users: list connections: %w", err)
	}
	for i := range conns.Conns {
		key := conns.Conns[i].AuthorizedUser
		old, was := before[key]
		if now, is := after[key]; was && (!is || old.until != now.until || !isSameUser(old.user, now.user)) {
			// An error means that the client has already disconnected.
			_ = running.DisconnectClientByID(conns.Conns[i].Cid)
		}
	}
	return nil
}
