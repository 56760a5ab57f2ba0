package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxCheckedUsers limits the connections that [CheckPermissions] opens.
	maxCheckedUsers = 100
	// The cross-account probe is retried, because a subscription takes time to propagate to the
	// other servers in a cluster.
	crossAccountInterval, crossAccountAttempts = 250 * time.Millisecond, 20
)

// A PermissionReport is the result of [CheckPermissions].
type PermissionReport struct {
	Users   int      // number of users in the user list
	Checked int      // number of users for which every check ran
	Excess  []string // operations that the server allowed but must deny
	Failed  []string // errors that prevented a user's checks from running
}

// CheckPermissions connects to the external servers as each user whose key is in the directory. It
// checks that the server denies a sample of subjects, and that the user is not in the ledger's
// account. The probe messages have no effect even if they are delivered. The server logs each
// denial.
func CheckPermissions(ctx context.Context, o Options) (r PermissionReport, err error) {
	o = o.withDefaults()
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return r, err
	}
	cfg, err := h.LoadConfig()
	if err != nil {
		return r, err
	}
	users, err := h.Users()
	if err != nil {
		return r, err
	}
	conns, err := dialExternal(ctx, o, cfg.TLS)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, conns.close(ctx)) }()
	r.Users = len(users)
	for i, u := range users {
		if r.Checked+len(r.Failed) == maxCheckedUsers || ctx.Err() != nil {
			break
		}
		if key := h.SeedFile(u); key != "" {
			excess, err := checkUser(ctx, conns, key, u, users[(i+1)%len(users)])
			name := string(events.ActorOf(u.Tenant, u.Principal))
			if len(excess) > 0 {
				r.Excess = append(r.Excess, name+" "+strings.Join(excess, ", "))
			}
			if err != nil {
				r.Failed = append(r.Failed, name+": "+err.Error())
			} else {
				r.Checked++
			}
		}
	}
	return r, ctx.Err()
}

// checkUser returns the excess permissions of u. If it returns an error, the permissions found so
// far are still valid.
func checkUser(ctx context.Context, conns *connections, key string, u, other events.User) (excess []string, err error) {
	if other.PublicKey == u.PublicKey {
		other.Principal = events.SystemPrincipal
	}
	creds := ""
	if conns.settings.Creds != "" {
		creds = natsconn.CredsFile(key)
	}
	c, err := client.DialCreds(conns.url, creds, key, u.Tenant, u.Principal, conns.settings.TLSOption(), nats.NoReconnect(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	nc := c.Conn()
	// No stream has this name, so no stream stores the message.
	header := nats.Header{jetstream.ExpectedStreamHeader: {"EFFECT_NONE_" + rand.Text()}}
	publish := func(subject string) error { return nc.PublishMsg(&nats.Msg{Subject: subject, Header: header}) }
	subscribe := func(subject string) error {
		sub, err := nc.SubscribeSync(subject)
		if err != nil {
			return err
		}
		return sub.Unsubscribe()
	}
	type attempt struct {
		verb, subject string
		try           func(string) error
	}
	// Use a random tenant, so that no executor receives the message.
	job := wire.ExecSubject(events.Tenant("doctor-"+strings.ToLower(rand.Text())), "none")
	attempts := []attempt{
		{"can publish to", wire.LogSubject, publish},
		{"can publish to", wire.APISubject(other.Tenant, other.Principal, wire.LedgerStatus), publish},
		{"can publish to", wire.RequestsSubject(other.Tenant, other.Principal), publish},
		{"can subscribe to", wire.Inbox(other.Tenant, other.Principal) + ".doctor", subscribe},
		{"can publish to", job, publish},
		{"can subscribe to", job, subscribe},
	}
	if u.Role != events.RoleExecutor {
		attempts = append(attempts, attempt{"can publish to", wire.Inbox(events.SystemTenant, events.Principal(natsserver.Dispatch)) + ".doctor", publish})
	}
	for _, forbidden := range attempts {
		if err := errors.Join(forbidden.try(forbidden.subject), nc.FlushTimeout(client.Patience)); err != nil {
			return excess, err
		}
		// The server reports a violation before it replies to the flush.
		if err := nc.LastError(); !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), strconv.Quote(forbidden.subject)) {
			excess = append(excess, forbidden.verb+" "+forbidden.subject)
		}
	}
	shared, err := sharesAccount(ctx, nc, conns.replies)
	if shared {
		excess = append(excess, "is in the same NATS account as the log")
	}
	return excess, err
}

// sharesAccount reports whether a user's connection is in the account of the node's connection. The
// server replaces the reply subject of a request only if the request crosses accounts.
func sharesAccount(ctx context.Context, user, node *nats.Conn) (bool, error) {
	subject, reply := "$SRV.DOCTOR."+rand.Text(), user.NewInbox()
	sub, err := node.SubscribeSync(subject)
	if err != nil {
		return false, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	if err := node.FlushTimeout(client.Patience); err != nil {
		return false, err
	}
	for range crossAccountAttempts {
		if err := errors.Join(user.PublishRequest(subject, reply, nil), user.FlushTimeout(client.Patience)); err != nil {
			return false, err
		}
		m, err := sub.NextMsg(crossAccountInterval)
		if err == nil {
			return m.Reply == reply, errors.Join(m.Respond(nil), node.FlushTimeout(client.Patience))
		}
		if !errors.Is(err, nats.ErrTimeout) || ctx.Err() != nil {
			return false, fmt.Errorf("receive a request: %w", err)
		}
	}
	return false, errors.New("the user's requests do not reach the ledger's NATS account")
}
