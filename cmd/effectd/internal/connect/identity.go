package connect

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
)

// An Identity holds a user's name, along with the server address and credentials needed to connect
// as that user.
type Identity struct {
	URL       string
	SeedFile  string
	Tenant    events.Tenant
	Principal events.Principal
	Role      events.Role       // known only for a user of the data directory
	Dir       string            // the data directory from which the URL was read, if any
	Trust     *tls.Config       // if nil, the system's roots are used
	Settings  natsconn.Settings // includes only the TLS files that the user specified
	API       API               // used instead of NATS if API.URL is set
	Archive   string            // the archive directory; defaults to the one recorded in the log
	Context   string            // see [Target.Context]
}

// Dial connects to the ledger. If the connection fails and no process holds the lock on the data
// directory, the error matches [ErrNotRunning]. Checking the lock is more reliable than checking a
// PID, because the kernel releases the lock when a node is killed.
func (i Identity) Dial() (*client.Client, error) {
	if i.API.URL != "" {
		return i.dialAPI()
	}
	c, err := i.dialNATS()
	switch {
	case err == nil:
		return c, nil
	case i.Dir != "" && home.Unlocked(i.Dir) == nil:
		return nil, clierr.Hint(fmt.Errorf("%w: the previous node process was killed", ErrNotRunning), "restart the node: effectd serve%s", ConfigFlag(i.Dir)+serverFlags(i.Dir)+apiFlag(i.Dir))
	}
	return nil, fmt.Errorf("connect to %s as %s: %w", i.URL, events.ActorOf(i.Tenant, i.Principal), err)
}

// DialOnce opens a NATS connection that closes, instead of reconnecting, when it is lost. It is
// meant for a node on this machine, and so outlasts a stall of that node.
func (i Identity) DialOnce() (*client.Client, error) {
	return i.dialNATS(nats.NoReconnect(), nats.PingInterval(nats.DefaultPingInterval), nats.FlusherTimeout(nats.DefaultFlusherTimeout))
}

func (i Identity) dialNATS(more ...nats.Option) (*client.Client, error) {
	var options []nats.Option
	if i.Trust != nil {
		options = append(options, nats.Secure(i.Trust))
	}
	options = append(options, i.Settings.TLSOption())
	return client.DialCreds(i.URL, i.Settings.Creds, i.SeedFile, i.Tenant, i.Principal, append(options, more...)...)
}

// DialPersistently is like [Identity.Dial], but is meant for long-running commands. The client
// reconnects indefinitely, rereading the address, certificate and key files before each attempt. If
// no node is reachable at first, DialPersistently calls onUnreachable and keeps trying.
func (i Identity) DialPersistently(onUnreachable func(error)) (*client.Client, error) {
	if i.API.URL != "" {
		return i.dialAPI()
	}
	var options []nats.Option
	if i.Dir != "" {
		options = append(options, client.FollowNode(i.Dir, true))
	}
	options = append(options, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.IgnoreAuthErrorAbort())
	c, err := i.dialNATS(options...)
	if errors.Is(err, client.ErrUnreachable) && !errors.Is(err, nats.ErrTLS) {
		onUnreachable(err)
		c, err = i.dialNATS(append(options, nats.RetryOnFailedConnect(true))...)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to %s as %s: %w", i.URL, events.ActorOf(i.Tenant, i.Principal), err)
	}
	return c, nil
}

// CheckCanSign returns an error if the user has no key. Commands call it before they prompt.
func (i Identity) CheckCanSign() error {
	if i.SeedFile == "" {
		return clierr.Hint(errors.New("this decision must be signed, and an API token cannot be used for signing"),
			"pass the user's key with --nkey FILE, or run the command on the node's machine with --data DIR instead of the token")
	}
	return nil
}

// Sign signs a statement with the user's key.
func (i Identity) Sign(text string) (policy.Signed, error) {
	if err := i.CheckCanSign(); err != nil {
		return policy.Signed{}, err
	}
	key, err := client.ReadKey(i.SeedFile)
	if err != nil {
		return policy.Signed{}, err
	}
	defer key.Wipe() // Wiping the key also wipes the seed.
	seed, err := key.Seed()
	if err != nil {
		return policy.Signed{}, fmt.Errorf("sign: %w", err)
	}
	return policy.Sign(seed, text)
}

// HowToReadLog is the hint for a user who is not allowed to read the log.
const HowToReadLog = "run this command as an auditor who has access to the log: --as auditor; if you have no such key, the " +
	"ledger's owner can create one with: effectd user add NAME --role auditor"

func (i Identity) howToReadLog() string {
	if i.Context != "" {
		return "pass --nats-context with the context of an auditor who has access to the log"
	}
	return HowToReadLog
}

// pollInterval is how often a reader polls the log for new entries if it is not allowed to create
// JetStream consumers.
const pollInterval = 200 * time.Millisecond

// OpenLog opens the named mirror stream, or the log itself if stream is empty.
func (i Identity) OpenLog(ctx context.Context, stream string) (eventlog.Log, func(), error) {
	return i.openLog(ctx, stream, func(*client.Client) eventlog.Archive { return archive.NewSegments(i.Archive) })
}

func (i Identity) openLog(ctx context.Context, stream string, newArchive func(*client.Client) eventlog.Archive) (eventlog.Log, func(), error) {
	if i.API.URL != "" {
		return nil, nil, clierr.Usage("this command reads the log, which is not available through the HTTP API", "connect through the data directory (--data "+
			"DIR) or through NATS (--nats URL --nkey FILE), as an auditor; the ledger's owner can create one with: effectd user add NAME --role auditor")
	}
	c, err := i.Dial()
	if err != nil {
		return nil, nil, err
	}
	js, err := natsconn.JetStream(c.Conn(), i.Settings.Domain)
	if err != nil {
		c.Close()
		return nil, nil, fmt.Errorf("open the log: %w", err)
	}
	attaching, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)
	cancelDeniedCalls := c.Conn().ErrorHandler()
	c.Conn().SetErrorHandler(func(nc *nats.Conn, sub *nats.Subscription, err error) {
		cancelDeniedCalls(nc, sub, err)
		// Report the permission error here. Otherwise, the request would just time out with no
		// explanation.
		if errors.Is(err, nats.ErrPermissionViolation) {
			refuse(client.ErrDenied)
		}
	})
	log, err := eventlog.Attach(attaching, js, eventlog.Config{Poll: pollInterval, Copy: stream, Archive: newArchive(c)})
	if err != nil {
		c.Close()
		if errors.Is(context.Cause(attaching), client.ErrDenied) {
			return nil, nil, clierr.Hint(fmt.Errorf("%s is not allowed to read the log: %w", events.ActorOf(i.Tenant, i.Principal), client.ErrDenied),
				"%s", i.howToReadLog())
		}
		return nil, nil, fmt.Errorf("open the log as %s: %w", events.ActorOf(i.Tenant, i.Principal), err)
	}
	return &chainedLog{Stream: log}, c.Close, nil
}
