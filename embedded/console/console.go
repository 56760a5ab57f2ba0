package console

import (
	"context"
	"embed"
	"html/template"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// Node is what the console knows of the node that serves it.
type Node interface {
	// Ask serves a request as one that its user has sent by NATS. What another node has answered is
	// JSON, an [events.Raw].
	Ask(endpoint.Request) (any, *wire.Error)
	// State is the ledger as this node knows it, of all tenants and users. It does not change.
	State() *aggregate.State
	// Fresh waits, for some seconds at most, until State has all that anybody was told of.
	Fresh(ctx context.Context)
	// Now is ledger time.
	Now() events.Instant
	Health() Health
	// Await returns when State has an entry, with an error if it never will.
	Await(ctx context.Context, seq uint64) error
	registrar
	// Read returns entries of the log from a sequence on.
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
}

// Health is what is wrong with a node and its ledger.
type Health struct {
	Node     string
	Standby  bool              // another node decides
	Lacks    []string          // what keeps the node from doing its part
	Warnings []string          // what else needs somebody, and is on no other part of the page
	Failing  []monitor.Failure // operations of which nothing has worked lately
}

// Config is how a console is served.
type Config struct {
	Node  Node
	Hosts []string // names that it is reached by, beside those of this machine
	// the origin by which people reach it, as browsers spell it; empty: only by Hosts
	Public string
	Logger *slog.Logger
	Now    func() time.Time // the wall clock; default: time.Now
}

// Console serves the pages. It is safe for concurrent use.
type Console struct {
	node      Node
	hosts     []string
	public    string
	logger    *slog.Logger
	sessions  *sessions
	history   *history
	followers followers
	pages     map[string]*template.Template
	handler   http.Handler
	ctx       context.Context // ends with the console
	end       context.CancelFunc
}

//go:embed pages
var pageFiles embed.FS

//go:embed static
var staticFiles embed.FS

// New is a console for a node.
func New(c Config) (*Console, error) {
	if c.Now == nil {
		c.Now = time.Now
	}
	s := &Console{node: c.Node, hosts: c.Hosts, public: c.Public, logger: c.Logger, sessions: newSessions(c.Now)}
	if c.Public != "" {
		s.hosts = append(slices.Clone(c.Hosts), nameOf(c.Public))
	}
	s.ctx, s.end = context.WithCancel(context.Background())
	s.history = &history{node: c.Node, now: c.Now, ctx: s.ctx}
	var err error
	if s.pages, err = parsePages(); err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /static/", static())
	mux.HandleFunc("POST /sign-in/challenges", s.challenge)
	mux.HandleFunc("POST /sign-in/links", s.link)
	mux.HandleFunc("GET /sign-in/{link}", s.offerSignIn)
	mux.HandleFunc("POST /sign-in/{link}", s.signIn)
	mux.HandleFunc("POST /sign-in/passkeys/challenges", s.passkeyChallenge)
	mux.HandleFunc("POST /sign-in/passkeys", s.signInWithPasskey)
	mux.HandleFunc("GET /invitations/{link}", s.invited)
	mux.HandleFunc("POST /invitations/{link}", s.register)
	for pattern, show := range map[string]func(*visit){
		"GET /{$}":                     (*visit).needs,
		"GET /effects":                 (*visit).effects,
		"GET /effects/{id}":            (*visit).effect,
		"GET /effects/{id}/proof":      (*visit).proof,
		"POST /effects/{id}/no-effect": (*visit).nothing,
		"GET /approvals":               (*visit).approvals,
		"GET /approvals/sign":          (*visit).sign,
		"POST /approvals/sign":         (*visit).signed,
		"GET /tasks":                   (*visit).tasks,
		"GET /operations":              (*visit).operations,
		"GET /operations/{name}":       (*visit).operation,
		"GET /log":                     (*visit).log,
		"GET /live":                    (*visit).live,
		"GET /":                        (*visit).nowhere,
		"GET /policy":                  (*visit).policy,
		"POST /policy":                 (*visit).policy,
		"POST /act":                    (*visit).act,
		"POST /switch":                 (*visit).switchUser,
		"POST /sign-out":               (*visit).signOut,
	} {
		mux.Handle(pattern, s.visited(show))
	}
	s.handler = s.guard(mux)
	return s, nil
}

// Close ends the pages that follow the ledger, and what is read of the past.
func (s *Console) Close() { s.end() }

// ServeHTTP implements [http.Handler].
func (s *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }
