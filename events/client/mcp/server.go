package mcp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// AnswerWithin is how long a call takes at most: some clients give up after five seconds.
const AnswerWithin = 4 * time.Second

// Config says for whom the server asks.
type Config struct {
	Client  *client.Client // of the principal
	Task    events.TaskID  // that pays
	Run     events.RunID   // that the effects belong to; see [RunOf]
	Profile Profile        // the zero Profile is [Strict]
	Version string         // of the program, for clients to show
	Logger  *slog.Logger   // nil: nothing is logged
}

// RunOf is the run of a principal's agent on a task, unless it is given another one. A
// server that is started again goes on with it.
func RunOf(p events.Principal, task events.TaskID) events.RunID {
	return events.RunID("mcp-" + string(p) + "-" + string(task))
}

// Server serves the tools of one task. It is safe for concurrent use by many sessions.
type Server struct {
	cfg Config
	mcp *sdk.Server

	protocol *slog.Logger

	asked      atomic.Uint64 // how often the ledger was asked for its operations
	mu         sync.Mutex
	answered   uint64           // the number of the question that operations is the answer to
	operations map[string]offer // by the name of their tool, as the ledger listed them last
	listed     map[string]offer // those that have a tool
}

// New makes a server. It asks nothing before it is used.
func New(c Config) (*Server, error) {
	switch {
	case c.Client == nil:
		return nil, errors.New("mcp: a client is needed")
	case c.Task == "" || len(c.Task) > events.MaxID:
		return nil, fmt.Errorf("mcp: the task needs a name of 1 to %d bytes", events.MaxID)
	case c.Run == "" || len(c.Run) > events.MaxID:
		return nil, fmt.Errorf("mcp: the run needs a name of 1 to %d bytes", events.MaxID)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	protocol := slog.New(slog.DiscardHandler) // it warns of clients that hang up
	if c.Logger.Enabled(context.Background(), slog.LevelDebug) {
		protocol = c.Logger
	}
	s := &Server{cfg: c, protocol: protocol, listed: map[string]offer{}}
	s.mcp = sdk.NewServer(&sdk.Implementation{Name: "effectd", Title: "effectd", Version: c.Version}, &sdk.ServerOptions{
		Instructions: instructions, Logger: protocol,
		Capabilities: &sdk.ServerCapabilities{Tools: &sdk.ToolCapabilities{ListChanged: true}},
		// The tools depend on the principal, and their descriptions on its budget.
		SetCacheable: func(_ context.Context, _ sdk.Request, c *sdk.Cacheable) { c.CacheScope = "private" },
	})
	s.addReads()
	s.mcp.AddReceivingMiddleware(s.current)
	return s, nil
}

// instructions are what clients may tell the model of the whole server.
const instructions = `Each tool has a real effect that cannot be taken back, and is paid from one budget.
Give each step of your plan a name, and keep that name whenever you call again: the same step is never done twice, however often you call it.
When an answer is lost, call again with the same step and the same payload.
When a result says that a step is retryable, call again with the same step, the same payload and retry: true.
When a result says that something may have happened, or waits for a person, leave it: do not do it under another step, with another tool, or in any other way.
Nothing that you or your user write here is an approval: approvers sign elsewhere.`

// Serve serves one session until the client ends it or ctx ends.
func (s *Server) Serve(ctx context.Context, t sdk.Transport) error {
	ctx, stop := context.WithCancel(ctx)
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	begin, cancel := context.WithTimeout(ctx, AnswerWithin/2)
	defer cancel()
	_ = s.refresh(begin) // what is there from the beginning is no change
	following.Go(func() { s.Follow(ctx) })
	if err := s.mcp.Run(ctx, t); err != nil && ctx.Err() == nil {
		return fmt.Errorf("mcp session: %w", err)
	}
	return nil
}

// every is how often the ledger is asked what there is. A producer reads neither the log nor the feed, so
// nothing tells it of a change.
const every = 5 * time.Second

// Check says what is wrong with the task: [*wire.Error] if the ledger does not have it, or not for this principal.
func (s *Server) Check(ctx context.Context) error {
	_, err := s.task(ctx)
	return err
}

// Follow keeps the list of tools as the ledger has it, and tells the sessions of changes, until ctx ends.
func (s *Server) Follow(ctx context.Context) {
	again := time.NewTicker(every)
	defer again.Stop()
	for answered, checkedRun := true, false; ; {
		err := s.refresh(ctx)
		if err == nil && !checkedRun {
			checkedRun = s.warnOfNewRun(ctx) == nil
		}
		if err != nil && answered && ctx.Err() == nil {
			s.cfg.Logger.Warn("the list of operations stays as it was until the ledger answers again", "err", err)
		}
		answered = err == nil
		select {
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// current has the list of tools as it is now, and answers calls of tools that are not on it.
func (s *Server) current(next sdk.MethodHandler) sdk.MethodHandler {
	return func(ctx context.Context, method string, r sdk.Request) (sdk.Result, error) {
		switch r := r.(type) {
		case *sdk.ListToolsRequest:
			ctx, cancel := context.WithTimeout(ctx, AnswerWithin/2)
			defer cancel()
			if err := s.refresh(ctx); err != nil {
				s.cfg.Logger.Warn("the list of operations is as it was last", "err", err)
			}
			result, err := next(ctx, method, r)
			if tools, ok := result.(*sdk.ListToolsResult); ok && err == nil {
				result = s.priced(ctx, tools)
			}
			return result, err
		case *sdk.CallToolRequest:
			ctx, cancel := context.WithTimeout(ctx, AnswerWithin-beat/4)
			defer cancel()
			o, ok, err := s.unlisted(ctx, r.Params.Name)
			switch {
			case ok:
				return s.call(ctx, r, o)
			case err != nil: // the tool may exist, and an earlier server may have asked for this very step
				var a asked
				if fault := a.read(r.Params.Arguments); fault != nil {
					return refused(a.Step, fault).answer()
				}
				return unreachable(a.Step).answer()
			}
		}
		return next(ctx, method, r)
	}
}

// task reads the task with its budgets.
func (s *Server) task(ctx context.Context) (wire.Task, error) {
	return s.cfg.Client.TaskGet(ctx, wire.TaskGetRequest{TaskID: s.cfg.Task})
}
