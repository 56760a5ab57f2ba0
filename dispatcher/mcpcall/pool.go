package mcpcall

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/dispatcher/httpcall"
)

// A Server specifies how to connect to an MCP server. Set Command to run the server as a child
// process, or Post to call it over HTTP.
type Server struct {
	// ID identifies the server's settings, and Credential identifies its secrets. Sessions share a
	// server process only if both are the same (invariant P6).
	ID, Credential string
	// Operation and Version identify the contract that uses the server. The pool uses them to stop
	// servers that only older versions need (invariant P6).
	Operation string
	Version   int64

	Command []string // Command[0] must be an absolute path
	Dir     string   // working directory; defaults to the root directory
	Env     []string // NAME=value pairs, which may replace the default PATH and LANG

	// Post sends one request to the server's URL, at most once. It fills in the address and
	// credentials in `call`, and the client in `opts`. It must be safe for concurrent use, and is
	// also called after the session has been closed.
	Post func(ctx context.Context, call httpcall.Call, opts httpcall.Options) httpcall.Answer
}

// A Pool keeps MCP servers running and their sessions open so that later calls can reuse them. It
// is safe for concurrent use, but its fields must not be modified after first use.
type Pool struct {
	Now func() time.Time
	// Shutdown is the cancellation cause that indicates that the node is shutting down. If a call
	// is interrupted because its context was canceled with this cause, the call is reported as
	// `unknown` with the reason `shutdown`.
	Shutdown error

	mu        sync.Mutex
	links     map[string]*serverConn
	newest    map[string]operationServer // keyed by operation name
	closed    bool
	processes sync.WaitGroup
}

// An operationServer records the newest version of an operation that the pool has seen, and the ID
// of the server that this version uses.
type operationServer struct {
	version int64
	id      string
}

// A serverConn holds the connection to one server, which is shared by all of that server's
// sessions.
type serverConn struct {
	credential string
	lastID     atomic.Int64
	ready      chan struct{} // closed once the handshake has set the next four fields
	err        error
	process    *process // nil if the server is accessed over HTTP
	version    string
	sessionID  string

	// refusesListener is set if the server has no event stream of its own, and delaysListener if it
	// does not confirm in time that the stream is open.
	refusesListener, delaysListener atomic.Bool

	// The pool's mutex guards the remaining fields.
	users    int
	retired  bool
	stopped  bool
	listener *listener // may be nil
	latest   Server    // from the newest session, so it has the newest credentials
}

var errClosed = errors.New("the node is stopping")

// Open opens a session with the server and fetches its current list of tools, without calling any
// of them. It starts and initializes the server if necessary. If a running server fails to list its
// tools, Open replaces it with a new one. The caller must close the session.
func (p *Pool) Open(ctx context.Context, server Server, deadline time.Time) (*Session, error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	s, isNew, err := p.open(ctx, server, deadline)
	if err != nil && !isNew && ctx.Err() == nil {
		s, _, err = p.open(ctx, server, deadline)
	}
	return s, err
}

func (p *Pool) open(ctx context.Context, server Server, deadline time.Time) (s *Session, isNew bool, err error) {
	s, isNew = p.acquire(server)
	if s == nil {
		return nil, true, errClosed
	}
	if isNew {
		s.link.err = s.connect(ctx, deadline)
		if s.link.err != nil {
			p.retire(server.ID, s.link)
		}
		close(s.link.ready)
	}
	select {
	case <-s.link.ready:
	case <-ctx.Done():
		s.Close()
		return nil, isNew, errors.New("the server did not start in time")
	}
	if err = s.link.err; err == nil {
		err = s.listTools(ctx, deadline)
	}
	if err != nil {
		p.retire(server.ID, s.link)
		s.Close()
		return nil, isNew, err
	}
	s.listen(ctx)
	return s, isNew, nil
}

// acquire returns a new session that uses the shared connection to the server, or nil if the pool
// is closed. If isNew is true, the connection has just been created and the caller must perform the
// handshake.
func (p *Pool) acquire(server Server) (s *Session, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, false
	}
	p.retireSuperseded(server)
	l := p.links[server.ID]
	if l != nil && l.credential != server.Credential {
		l.retired = true
		p.stopIfUnused(l)
		l = nil
	}
	isNew = l == nil
	if isNew {
		if p.links == nil {
			p.links = map[string]*serverConn{}
		}
		l = &serverConn{credential: server.Credential, ready: make(chan struct{})}
		p.links[server.ID] = l
	}
	l.latest = server
	l.users++
	p.processes.Add(1) // make Close wait, because the session might still start a process
	return &Session{pool: p, server: server, link: l}, isNew
}

// retireSuperseded retires the server that an earlier version of the operation used, unless the
// newest version of some operation still uses it. The caller must hold p.mu.
func (p *Pool) retireSuperseded(server Server) {
	previous, known := p.newest[server.Operation]
	if known && server.Version <= previous.version {
		return
	}
	if p.newest == nil {
		p.newest = map[string]operationServer{}
	}
	p.newest[server.Operation] = operationServer{server.Version, server.ID}
	for _, use := range p.newest {
		if use.id == previous.id {
			return
		}
	}
	if l := p.links[previous.id]; known && l != nil {
		delete(p.links, previous.id)
		l.retired = true
		p.stopIfUnused(l)
	}
}

// retire prevents new sessions from using a link. The caller must have an open session on the link.
func (p *Pool) retire(id string, l *serverConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.retired = true
	if p.links[id] == l {
		delete(p.links, id)
	}
}

// retain keeps a link in use until a further call of [Pool.release]. The caller must have an open
// session on the link.
func (p *Pool) retain(l *serverConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.users++
	p.processes.Add(1)
}

func (p *Pool) release(l *serverConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.users--
	p.stopIfUnused(l)
	p.processes.Done()
}

// stopIfUnused closes the event stream of a link that has no sessions. If the link is retired, it
// also stops the server's process or deletes the HTTP session. The caller must hold p.mu.
func (p *Pool) stopIfUnused(l *serverConn) {
	if l.users > 0 || l.stopped {
		return
	}
	if l.listener != nil {
		l.listener.stop()
		l.listener = nil
	}
	l.stopped = l.retired
	switch {
	case !l.retired:
	case l.process != nil:
		l.process.stop()
	case l.sessionID != "":
		peer := httpPeer{pool: p, post: l.latest.Post, version: l.version, sessionID: l.sessionID}
		p.processes.Go(func() { peer.sendFarewell(httpcall.Call{Method: "DELETE"}) })
	}
}

// Close waits until all sessions are closed, stops the servers that the pool has started, and
// deletes its sessions on HTTP servers.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	for _, l := range p.links {
		l.retired = true
		p.stopIfUnused(l)
	}
	p.mu.Unlock()
	p.processes.Wait()
}
