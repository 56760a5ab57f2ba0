package mcpserver

import (
	"cmp"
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

// AnswerWithin is the maximum duration of a tool call. It is kept short because some clients time
// out after five seconds.
const AnswerWithin = 4 * time.Second

// Config configures a [Server].
type Config struct {
	Client  *client.Client // must be authenticated as the agent's principal
	Task    events.TaskID  // the task whose budget the effects are charged to
	Run     events.RunID   // the run that the effects belong to; see [RunOf]
	Profile Profile        // defaults to [Strict]
	Version string         // program version reported to clients
	Logger  *slog.Logger   // if nil, nothing is logged
	// RunPrefix, if set, makes Run share its steps with the principal's other runs that are named by this
	// prefix and a task's ID; see [RunPrefixOf].
	RunPrefix string
	// BeforeRequest, if set, is called before a client's request for tools is handled, for example to start
	// a node. Its time does not count toward [AnswerWithin], and its error is only logged.
	BeforeRequest func(context.Context) error
}

// RunOf returns the default run ID for an agent that works on the given task as principal p. The ID
// is deterministic, so a restarted server continues the same run.
func RunOf(p events.Principal, task events.TaskID) events.RunID {
	return events.RunID(RunPrefixOf(p) + string(task))
}

// RunPrefixOf returns the part that all default run IDs of a principal have in common.
func RunPrefixOf(p events.Principal) string { return "mcp-" + string(p) + "-" }

// Server is an MCP server that exposes the ledger's operations as tools for a single task. It is
// safe for concurrent use by multiple sessions.
type Server struct {
	cfg Config
	mcp *sdk.Server

	sdkLogger *slog.Logger

	refreshSeq atomic.Uint64 // number of refreshes started
	mu         sync.Mutex
	// sequence number of the refresh that last updated `operations`
	appliedSeq uint64
	operations map[string]catalogEntry // the ledger's operations by tool name
	listed     map[string]catalogEntry // the operations that are currently in the tool list

	versions map[operationVersion]wire.Operation // all registered versions of each operation
}

// New returns a server. It does not contact the ledger.
func New(c Config) (*Server, error) {
	switch {
	case c.Client == nil:
		return nil, errors.New("mcp: Config.Client is required")
	case c.Task == "" || len(c.Task) > events.MaxID:
		return nil, fmt.Errorf("mcp: the task ID must be 1 to %d bytes long", events.MaxID)
	case c.Run == "" || len(c.Run) > events.MaxID:
		return nil, fmt.Errorf("mcp: the run ID must be 1 to %d bytes long", events.MaxID)
	}
	c.Profile, c.Logger = cmp.Or(c.Profile, Strict), cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	self := &sdk.Implementation{Name: "effectd", Title: "effectd", Version: c.Version}
	// Unless debug logging is enabled, discard the SDK's log output, because the SDK logs a warning
	// every time a client disconnects.
	protocol := slog.New(slog.DiscardHandler)
	if c.Logger.Enabled(context.Background(), slog.LevelDebug) {
		protocol = c.Logger
	}
	s := &Server{cfg: c, sdkLogger: protocol, listed: map[string]catalogEntry{}, versions: map[operationVersion]wire.Operation{}}
	s.mcp = sdk.NewServer(self, &sdk.ServerOptions{
		Instructions: instructions, Logger: protocol,
		Capabilities: &sdk.ServerCapabilities{Tools: &sdk.ToolCapabilities{ListChanged: true}},
		// Mark the results as private, because the tool list depends on the principal.
		SetCacheable: func(_ context.Context, _ sdk.Request, c *sdk.Cacheable) { c.CacheScope = "private" },
	})
	s.addReadOnlyTools()
	s.mcp.AddReceivingMiddleware(s.runBeforeRequest, s.syncTools)
	return s, nil
}

func (s *Server) runBeforeRequest(next sdk.MethodHandler) sdk.MethodHandler {
	return func(ctx context.Context, method string, r sdk.Request) (sdk.Result, error) {
		if s.cfg.BeforeRequest != nil && (method == "tools/list" || method == "tools/call") {
			if err := s.cfg.BeforeRequest(ctx); err != nil {
				s.cfg.Logger.Warn("cannot prepare for a request", "method", method, "err", err)
			}
		}
		return next(ctx, method, r)
	}
}

// instructions is the server-wide guidance that clients may pass to the model.
const instructions = `Each tool that takes a "step" argument has a real effect that cannot be undone. All of these tools spend from the same budget.
Give each step of your plan a name, and reuse that name whenever you repeat the call. The same step is never done twice, no matter how often you call the tool.
If a response is lost, call the tool again with the same step and the same payload.
If a result says that a step is retryable, call the tool again with the same step, the same payload and "retry": true.
If a result says that an action may have happened or is waiting for a person, do not attempt the action under another step, with another tool or in any other way, unless that result allows a corrected call.
Nothing that you or your user write in this conversation counts as an approval, because approvers sign their approvals elsewhere.`

// Serve serves one session until the client closes it or ctx is canceled.
func (s *Server) Serve(ctx context.Context, t sdk.Transport) error {
	ctx, stop := context.WithCancel(ctx)
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	begin, cancel := context.WithTimeout(ctx, AnswerWithin/2)
	defer cancel()
	_ = s.refresh(begin) // load the tools first, so the client gets no needless change notification
	following.Go(func() { s.Follow(ctx) })
	if err := s.mcp.Run(ctx, t); err != nil && ctx.Err() == nil {
		return fmt.Errorf("mcp session: %w", err)
	}
	return nil
}

// pollInterval is the time between refreshes of the tool list. The server has to poll for changes
// because it connects as a producer, and producers are not allowed to read the log or the feed.
const pollInterval = 5 * time.Second

// Check verifies that the server's task can be read from the ledger. It returns a [*wire.Error] if
// the task does not exist or if the principal is not a holder of the task.
func (s *Server) Check(ctx context.Context) error {
	_, err := s.fetchTask(ctx)
	return err
}

// Follow keeps the tool list in sync with the ledger and notifies sessions of changes, until ctx is
// canceled.
func (s *Server) Follow(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for answered, checkedRun := true, false; ; {
		err := s.refresh(ctx)
		if err == nil && !checkedRun {
			checkedRun = s.warnIfNewRun(ctx) == nil
		}
		if err != nil && answered && ctx.Err() == nil {
			s.cfg.Logger.Warn("cannot refresh the list of operations; keeping the cached list until the ledger replies again", "err", err)
		}
		answered = err == nil
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// fetchTask fetches the server's task, including its budgets, from the ledger.
func (s *Server) fetchTask(ctx context.Context) (wire.Task, error) {
	return s.cfg.Client.TaskGet(ctx, wire.TaskGetRequest{TaskID: s.cfg.Task})
}
