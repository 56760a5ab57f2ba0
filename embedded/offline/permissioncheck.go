package offline

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// maxCheckedUsers is the maximum number of users that [CheckPermissions] connects as.
const maxCheckedUsers = 100

// A PermissionReport is the result of [CheckPermissions].
type PermissionReport struct {
	Users   int      // number of users in the user list
	Checked int      // number of users for which every check ran
	Excess  []string // actions that the server should have denied but allowed
	Failed  []string // errors that prevented a user's checks from running
}

// CheckPermissions verifies that the external NATS servers restrict users correctly. It connects as
// each user whose key is in the directory, and checks that the user is denied access to a sample of
// forbidden subjects and does not belong to the ledger's NATS account. The error wraps
// nats.ErrNoResponders if a server does not pass users' requests to that account.
//
// The probe messages are harmless even if they are delivered. Each denied probe appears in the
// server's log.
func CheckPermissions(ctx context.Context, o site.Options) (r PermissionReport, err error) {
	o = site.WithDefaults(o)
	h, cfg, err := home.Load(o.Data, o.Config)
	if err != nil {
		return r, err
	}
	users, err := h.Users()
	if err != nil {
		return r, err
	}
	conns, err := site.DialExternal(ctx, o, cfg.TLS)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, conns.Close(ctx)) }()
	r.Users = len(users)
	layoutErr := checkLayouts(ctx, conns, h, users)
	if errors.Is(layoutErr, nats.ErrNoResponders) {
		return r, layoutErr
	}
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
	return r, cmp.Or(layoutErr, ctx.Err())
}

func dialUser(conns *site.Connections, url, key string, u events.User) (*client.Client, error) {
	creds := ""
	if conns.Settings.Creds != "" {
		creds = natsconn.CredsFile(key)
	}
	return client.DialCreds(url, creds, key, u.Tenant, u.Principal, conns.Settings.TLSOption(), nats.NoReconnect(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
}

// checkUser returns the permissions that u has but should not have. If an error occurs, it returns
// the permissions found so far along with the error.
func checkUser(ctx context.Context, conns *site.Connections, key string, u, other events.User) (excess []string, err error) {
	if other.PublicKey == u.PublicKey {
		other.Principal = events.SystemPrincipal
	}
	c, err := dialUser(conns, conns.URL, key, u)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	nc := c.Conn()
	// Set the expected stream to one that does not exist, so that the message is never stored.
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
	if !u.ReadsLog() { // without a reply subject, the request reads nothing
		attempts = append(attempts, attempt{"can publish to", "$JS.API.STREAM.MSG.GET." + wire.LogStream, publish},
			attempt{"can subscribe to", wire.FeedPrefix + ">", subscribe})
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
	shared, err := isInLogAccount(ctx, conns, nc)
	if shared {
		excess = append(excess, "is in the same NATS account as the log")
	}
	return excess, err
}
