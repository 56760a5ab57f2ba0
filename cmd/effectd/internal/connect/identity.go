package connect

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
)

// An Identity is a user together with the address and key to connect with.
type Identity struct {
	URL       string
	SeedFile  string
	Tenant    events.Tenant
	Principal events.Principal
	Dir       string      // the data directory that supplied URL, if any
	Trust     *tls.Config // if nil, the system's roots are used
}

// Dial connects to the ledger. The error matches [ErrNotRunning] if the connection fails and no
// process has locked the data directory. The lock is reliable where a process id is not, because
// the kernel releases it when a node is killed.
func (i Identity) Dial(more ...nats.Option) (*client.Client, error) {
	options := more
	if i.Trust != nil {
		options = append(options, nats.Secure(i.Trust))
	}
	c, err := client.Dial(i.URL, i.SeedFile, i.Tenant, i.Principal, options...)
	switch {
	case err == nil:
		return c, nil
	case i.Dir != "" && home.Unlocked(i.Dir) == nil:
		return nil, clierr.Hint(fmt.Errorf("%w: the last one was killed", ErrNotRunning), "start it again: effectd serve")
	}
	return nil, fmt.Errorf("%s as %s: %w", i.URL, events.ActorOf(i.Tenant, i.Principal), err)
}

// ReconnectOptions returns options that make a connection reconnect indefinitely, to the address on
// which the data directory's node listens at that time.
func (i Identity) ReconnectOptions() []nats.Option {
	options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(100 * time.Millisecond), nats.IgnoreAuthErrorAbort()}
	if i.Dir != "" {
		options = append(options, nats.SetCustomDialer(currentNodeDialer{i.Dir}))
	}
	return options
}

// A currentNodeDialer dials the node that currently runs on a data directory.
type currentNodeDialer struct{ dir string }

// Dial implements [nats.CustomDialer].
func (p currentNodeDialer) Dial(network, address string) (net.Conn, error) {
	if h, err := home.Open(p.dir, ""); err == nil {
		if node, err := Node(h); err == nil {
			if at, err := url.Parse(node.NATSURL); err == nil && at.Port() != "" && !strings.Contains(node.NATSURL, ",") {
				address = at.Host
			}
		}
	}
	return net.DialTimeout(network, address, nats.DefaultTimeout)
}

// Sign signs a statement with the user's key.
func (i Identity) Sign(text string) (policy.Signed, error) {
	key, err := home.LoadKey(i.SeedFile)
	if err != nil {
		return policy.Signed{}, err
	}
	defer key.Wipe() // also wipes the seed
	seed, err := key.Seed()
	if err != nil {
		return policy.Signed{}, fmt.Errorf("sign: %w", err)
	}
	return policy.Sign(seed, text)
}

// pollInterval is how often a reader that may not create consumers checks for new entries.
const pollInterval = 200 * time.Millisecond

// OpenLog opens a stream that mirrors the log, or the log itself if stream is empty.
func (i Identity) OpenLog(ctx context.Context, stream string) (eventlog.Log, func(), error) {
	c, err := i.Dial()
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(c.Conn())
	if err != nil {
		c.Close()
		return nil, nil, fmt.Errorf("open the log: %w", err)
	}
	attaching, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)
	c.Conn().SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrPermissionViolation) { // the request itself would only time out
			refuse(client.ErrDenied)
		}
	})
	log, err := eventlog.Attach(attaching, js, eventlog.Config{Poll: pollInterval, Copy: stream})
	if err != nil {
		c.Close()
		if errors.Is(context.Cause(attaching), client.ErrDenied) {
			return nil, nil, clierr.Hint(fmt.Errorf("%s does not read the log: %w", events.ActorOf(i.Tenant, i.Principal), client.ErrDenied),
				"act as an auditor who does: --as %s", events.RoleAuditor)
		}
		return nil, nil, fmt.Errorf("open the log as %s: %w", events.ActorOf(i.Tenant, i.Principal), err)
	}
	return log, c.Close, nil
}
