package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/dispatcher/mcpcall"
	"github.com/effectd/effectd/events"
)

// MCP is the adapter that calls one tool of an MCP server (see package mcpcall). Create it with
// [NewMCP], and close it after the last send.
type MCP struct {
	http HTTP
	pool *mcpcall.Pool
}

// NewMCP returns a new MCP adapter. It uses the given HTTP adapter's clock, and also uses that
// adapter to connect to MCP servers that are configured with a URL.
func NewMCP(http HTTP) MCP {
	return MCP{http: http, pool: &mcpcall.Pool{Now: http.Now, Shutdown: ErrShutdown}}
}

// Close stops the servers that the adapter has started, and deletes its HTTP sessions.
func (m MCP) Close() { m.pool.Close() }

// errWrapped ends a wrapped call that its operation's retirement has not ended. Such a call relied on
// an order of sending that no longer exists.
var errWrapped = errors.New("wrapped tools are no longer called; run effectd unwrap FILE, and then effectd guard FILE --write")

// Render implements [Adapter].
func (m MCP) Render(s Send) (Shot, error) {
	if s.Contract.Wrapped != nil {
		return nil, errWrapped
	}
	c, err := m.newToolCall(s.Contract, s.input())
	if err != nil {
		return nil, err
	}
	c.isolate(events.ActorOf(s.Context.Tenant, s.Context.Principal))
	prepare := func(ctx context.Context, deadline time.Time) error {
		if c.prepare(ctx, deadline); c.session != nil {
			// the server is reachable, even though its tool may no longer match the contract
			return nil
		}
		return c.failure
	}
	return exchangeShot{send: s, roundTrip: c.send, prepare: prepare, close: c.close, unsendable: func() error { return c.failure }}, nil
}

// Tools lists the tools of a contract's server without calling any of them. It connects to the
// server exactly as a send would.
func (m MCP) Tools(ctx context.Context, contract *operation.Contract, in operation.Input, deadline time.Time) ([]mcpcall.Tool, error) {
	c, err := m.newToolCall(contract, in)
	if err != nil {
		return nil, err
	}
	defer c.close()
	if c.prepare(ctx, deadline); c.session == nil {
		return nil, c.failure
	}
	return c.session.Tools, nil
}

// A toolCall is an MCP tool call that has been rendered from a contract. It is sent at most once.
type toolCall struct {
	adapter   MCP
	contract  *operation.Contract
	input     operation.Input
	server    mcpcall.Server
	arguments events.Raw

	mu     sync.Mutex
	tokens []string // derived credentials that were sent to the server; guarded by mu

	session *mcpcall.Session // opened by prepare; may be nil
	tool    mcpcall.Tool
	failure error // the error from prepare
}

func (m MCP) newToolCall(contract *operation.Contract, in operation.Input) (*toolCall, error) {
	rendered, err := contract.ToolCall(in)
	if err != nil {
		return nil, err
	}
	c := &toolCall{adapter: m, contract: contract, input: in, arguments: rendered.Arguments}
	if e := rendered.Endpoint; e != nil {
		r, err := m.http.newRequest(*e)
		if err != nil {
			return nil, err
		}
		// Each combination of transport settings and secret values has a separate endpoint, so the
		// endpoint's address is enough to identify that combination.
		credential := events.DigestBytes(fmt.Appendf(nil, "%q %p", e.Header, r.endpoint))
		if contract.CredentialIdentity != "" {
			credential = "" // the session continues with a renewed token
		}
		c.server = mcpcall.Server{ID: identifyHTTPServer(contract, in, e), Credential: string(credential), Operation: string(contract.Name), Version: contract.Version}
		c.server.Post = func(ctx context.Context, call httpcall.Call, opts httpcall.Options) httpcall.Answer {
			return c.post(ctx, *r, call, opts)
		}
		return c, nil
	}
	p := contract.MCP
	var secretNames []string
	if p.SecretsInEnv {
		secretNames = contract.Secrets
	}
	c.server = mcpcall.Server{Command: p.Command, Dir: p.Dir, Env: slices.Concat(p.Env, rendered.SecretEnv),
		Operation: string(contract.Name), Version: contract.Version,
		ID:         fmt.Sprintf("%q %q %q %q", p.Command, p.Dir, slices.Sorted(slices.Values(p.Env)), slices.Sorted(slices.Values(secretNames))),
		Credential: string(events.DigestBytes(fmt.Appendf(nil, "%q", slices.Sorted(slices.Values(rendered.SecretEnv)))))}
	return c, nil
}

// isolate gives the user a process or session of their own, because a server keeps state between
// calls, such as a browser's open page.
func (c *toolCall) isolate(user events.Actor) {
	c.server.ID = fmt.Sprintf("%q %s", user, c.server.ID)
	c.server.Operation = fmt.Sprintf("%q %s", user, c.server.Operation)
}

// identifyHTTPServer returns a string that identifies an HTTP server's settings. It does not depend
// on the values of secrets, so that the pool deletes a session when they change.
func identifyHTTPServer(contract *operation.Contract, in operation.Input, e *operation.Call) string {
	var header [][2]string
	in.Secret = MaskedSecret
	if masked, err := contract.ToolCall(in); err == nil {
		header = masked.Endpoint.Header
	}
	t := cmp.Or(e.Transport, &operation.Transport{})
	return fmt.Sprintf("%q %q %q %q %q %q %d %#v", contract.CredentialIdentity, e.URL, header, t.TLS, t.Proxy, t.ProxyAuth, t.KeepAlive, t.Auth)
}

// post sends one message of the MCP session, using a fresh copy of the contract's HTTP request.
func (c *toolCall) post(ctx context.Context, r httpRequest, call httpcall.Call, opts httpcall.Options) httpcall.Answer {
	r.call.Method, r.call.Header, r.call.Body = call.Method, slices.Concat(r.call.Header, call.Header), call.Body
	opts.RootCAs, opts.Client = r.adapter.RootCAs, r.endpoint.client
	a, tokens := r.do(ctx, opts)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tokens = append(c.tokens, tokens...)
	return a
}

func (c *toolCall) sentTokens() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.tokens)
}

// maxFailureLen is the maximum length of a failure message, in bytes. The limit is needed because a
// message can include the server's standard error output.
const maxFailureLen = 900

// prepare opens a session with the server and checks that the server's tool matches the contract.
// It stores any error in c.failure.
func (c *toolCall) prepare(ctx context.Context, deadline time.Time) {
	c.failure = c.open(ctx, deadline)
}

func (c *toolCall) open(ctx context.Context, deadline time.Time) (err error) {
	if c.session, err = c.adapter.pool.Open(ctx, c.server, deadline); err == nil {
		c.tool, err = findTool(c.session.Tools, c.contract.MCP)
		return err
	}
	if errors.Is(err, mcpcall.ErrUnauthorized) {
		return mcpcall.ErrUnauthorized
	}
	text := c.contract.Scrubber(c.input, c.sentTokens()...).Text("cannot reach the MCP server: " + err.Error())
	return errors.New(strings.ToValidUTF8(text[:min(len(text), maxFailureLen)], ""))
}

// findTool returns the tool that the contract specifies. It fails if the tool is missing, if its
// schema differs from the pinned schema, or if the server would refuse every call of it.
func findTool(tools []mcpcall.Tool, want *operation.MCP) (found mcpcall.Tool, err error) {
	err = fmt.Errorf("%sthe server does not list a tool named %s", operation.ToolChanged, want.Tool)
	for _, t := range tools {
		if t.Name != want.Tool {
			continue
		}
		if sum := t.SchemaSHA256(); want.SchemaSHA256 != "" && sum != want.SchemaSHA256 {
			return t, fmt.Errorf("%sthe input schema of %s has the digest %s, which does not match schema_sha256; import the tool again",
				operation.ToolChanged, want.Tool, sum)
		}
		if t.RequiresTask() {
			return t, fmt.Errorf("the server runs %s only as an MCP task, which effectd does not support", want.Tool)
		}
		found, err = t, nil
	}
	return found, err
}

func (c *toolCall) close() {
	if c.session != nil {
		c.session.Close()
		c.session = nil
	}
}

func (c *toolCall) send(ctx context.Context, deadline time.Time) Exchange {
	defer c.close()
	// when a request is resubmitted, prepare has not been called yet
	if c.session == nil && c.failure == nil {
		c.prepare(ctx, deadline)
	}
	if c.failure != nil {
		return c.adapter.http.newNotSentExchange(c.failure)
	}
	a := c.session.Call(ctx, c.tool, c.arguments, deadline)
	evidence := events.Evidence{Source: "adapter", At: events.InstantOf(c.adapter.http.Now()), Status: int64(a.Status), Detail: a.Detail}
	// Remove the session ID, because anyone who reads the stored response could otherwise use the
	// session.
	delete(a.Headers, "mcp-session-id")
	switch a.Sent {
	case mcpcall.NotSent:
		return unsentExchange(evidence)
	case mcpcall.Answered:
		x := completedExchange(evidence, int64(a.Status), a.Headers, a.Body)
		x.Answer.Tokens = c.sentTokens()
		return x
	}
	x := unknownExchange(a.Reason, evidence)
	if a.Body != nil {
		x.Partial, x.isWhole = &operation.Response{Status: int64(a.Status), Headers: a.Headers, Body: a.Body, Tokens: c.sentTokens()}, true
	}
	return x
}
