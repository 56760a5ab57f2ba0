package console

import (
	"context"
	"embed"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/sso"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// Node is the console's interface to the node that serves it.
type Node interface {
	// Ask handles a request as if the requesting user had sent it over NATS. If the reply comes
	// from another node, it is returned as JSON in an [events.Raw].
	Ask(endpoint.Request) (any, *wire.Error)
	// Survey visits every effect that a list request matches, on all pages. It returns false if there
	// are too many effects to examine.
	Survey(context.Context, aggregate.Caller, wire.ListRequest, func(*wire.Effect)) (bool, *wire.Error)
	// TaskHistory returns the latest events that changed a task up to a log position, newest first.
	TaskHistory(ctx context.Context, c aggregate.Caller, id events.TaskID, until events.Position, most int) ([]*events.Event, *wire.Error)
	// State returns an immutable snapshot of this node's ledger state, for all tenants and users.
	State() *aggregate.State
	// Fresh blocks until the state returned by State includes every acknowledged write. It gives up
	// after a few seconds.
	Fresh(ctx context.Context)
	// Now returns the ledger time.
	Now() events.Instant
	// IsTrusted reports whether the node trusts the log.
	IsTrusted() bool
	// Health returns the problems that the user may see.
	Health(aggregate.Caller) Health
	// Await blocks until State includes entry seq. It returns an error if that can never happen.
	Await(ctx context.Context, seq uint64) error
	// Invited returns the user that an invitation is for, without consuming the invitation.
	Invited(secret string) (Invited, bool)
	// Register consumes the invitation and registers the passkey. It returns once the passkey is
	// visible in the node's state.
	Register(ctx context.Context, secret string, p events.Passkey) error
	// PinAccount binds the user who has an email address to an account. It returns once the account
	// is visible in the node's state.
	PinAccount(ctx context.Context, email string, a events.Account) error
	// Read returns log entries, starting at the given sequence number.
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
}

// Health describes the problems of a node and its ledger.
type Health struct {
	Node     string
	Standby  bool                    // another node is the leader
	Lacks    []string                // problems that stop the node from working
	Warnings []string                // other problems that the page does not show elsewhere
	Failing  []monitor.Failure       // operations whose recent sends all failed
	Dropped  *aggregate.DroppedSteps // nil if the user may see no dropped step
}

// Config configures a [Console].
type Config struct {
	Node   Node
	Hosts  []string    // host names to accept in addition to loopback names
	Public string      // public origin, as browsers send it; if empty, only Hosts is used
	Units  words.Units // how to display amounts
	Logger *slog.Logger
	Now    func() time.Time // the wall clock; default: time.Now

	SessionFile string        // where sessions survive a restart; if empty, they do not
	Provider    *sso.Provider // nil if single sign-on is disabled
	LocalToken  string        // see [Link]

	// Lookup finds the log's events that are not routine. Without it, the Log page searches for them, and
	// the policy's page lists no revisions.
	Lookup func(context.Context) replay.Lookup
	// Home has the node's checkpoints. Without it, a past state is replayed from the first entry.
	Home *home.Home
}

// A Console serves the web console's pages. It is safe for concurrent use.
type Console struct {
	node       Node
	hosts      []string
	public     string
	units      words.Units
	logger     *slog.Logger
	sessions   *sessionStore
	provider   *sso.Provider
	attempts   attemptStore
	localToken string
	lookup     func(context.Context) replay.Lookup // may be nil
	history    *history
	followers  liveTracker
	inboxes    inboxTabs
	pages      pageSet
	handler    http.Handler
	ctx        context.Context // canceled by Close
	cancel     context.CancelFunc
}

//go:embed pages
var pageFiles embed.FS

//go:embed static
var staticFiles embed.FS

// New returns a console for c.Node.
func New(c Config) (*Console, error) {
	if c.Now == nil {
		c.Now = time.Now
	}
	s := &Console{node: c.Node, hosts: c.Hosts, public: c.Public, units: c.Units, logger: c.Logger,
		sessions: newSessionStore(c.Now, c.SessionFile, c.Logger), provider: c.Provider, localToken: c.LocalToken, lookup: c.Lookup}
	if c.Public != "" {
		s.hosts = append(slices.Clone(c.Hosts), originHostname(c.Public))
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.history = &history{node: c.Node, home: c.Home, logger: c.Logger, now: c.Now, ctx: s.ctx}
	var err error
	if s.pages, err = newPageSet(c.Units, func() *aggregate.State { return c.Node.State() }); err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /static/", staticHandler())
	mux.HandleFunc("POST /sign-in/challenges", s.serveChallenge)
	mux.HandleFunc("POST /sign-in/links", s.serveLink)
	mux.HandleFunc("GET /sign-in/{link}", s.serveSignInConfirmation)
	mux.HandleFunc("POST /sign-in/{link}", s.signIn)
	mux.HandleFunc("POST /sign-in/passkeys/challenges", s.servePasskeyChallenge)
	mux.HandleFunc("POST /sign-in/passkeys", s.signInWithPasskey)
	if s.provider != nil {
		mux.HandleFunc("GET "+ssoPath, s.beginSSO)
		mux.HandleFunc("GET "+callbackPath, s.finishSSO)
		mux.HandleFunc("GET "+registeredPath, s.serveRegistered)
	}
	mux.HandleFunc("POST "+presencePath, s.servePresence)
	mux.HandleFunc("GET /invitations/{link}", s.serveInvitation)
	mux.HandleFunc("POST /invitations/{link}", s.register)
	for pattern, show := range map[string]func(*userRequest){
		"GET /{$}":                   (*userRequest).serveAttentionPage,
		"GET /effects":               (*userRequest).serveEffectList,
		"GET /effects.csv":           (*userRequest).exportEffects,
		"GET /effects/{id}":          (*userRequest).serveEffect,
		"GET /effects/{id}/proof":    (*userRequest).servePassport,
		"POST /effects/{id}/settle":  (*userRequest).handleSettle,
		"POST /effects/{id}/correct": (*userRequest).handleCorrect,
		"GET /approvals":             (*userRequest).serveApprovals,
		"GET /approvals/sign":        (*userRequest).serveSigningPage,
		"POST /approvals/sign":       (*userRequest).submitSignedDecision,
		"GET /tasks":                 (*userRequest).serveTaskTree,
		"GET /task":                  (*userRequest).serveTask,
		"GET /spend":                 (*userRequest).serveSpendPage,
		"GET /spend.csv":             (*userRequest).exportSpending,
		"GET /operations":            (*userRequest).serveOperationList,
		"GET /operations/{name}":     (*userRequest).serveOperation,
		"GET /log":                   (*userRequest).serveLog,
		"GET /live":                  (*userRequest).serveLiveUpdates,
		"GET /":                      (*userRequest).notFound,
		"GET /policy":                (*userRequest).servePolicy,
		"POST /policy":               (*userRequest).servePolicy,
		"GET /pause":                 (*userRequest).servePauseConfirmation,
		"POST /pause":                (*userRequest).pauseOrResume,
		"GET /task/amend":            (*userRequest).handleAmend,
		"POST /task/amend":           (*userRequest).handleAmend,
		"GET /retry":                 (*userRequest).handleBacklog,
		"POST /retry":                (*userRequest).handleBacklog,
		"GET /dismiss":               (*userRequest).handleBacklog,
		"POST /dismiss":              (*userRequest).handleBacklog,
		"POST /act":                  (*userRequest).handleAction,
		"POST /times":                (*userRequest).chooseTimes,
		"POST /switch":               (*userRequest).switchUser,
		"POST /sign-out":             (*userRequest).signOut,
	} {
		mux.Handle(pattern, s.requireSession(show))
	}
	s.handler = s.withSecurityChecks(mux)
	return s, nil
}

// Close disconnects live pages and stops all replays of the log.
func (c *Console) Close() { c.cancel() }

// ServeHTTP implements [http.Handler].
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.handler.ServeHTTP(w, r) }
