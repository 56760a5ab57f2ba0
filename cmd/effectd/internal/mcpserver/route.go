package mcpserver

import (
	"context"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// syncTools is middleware that refreshes the tool list whenever a client requests it, and routes
// tool calls.
func (s *Server) syncTools(next sdk.MethodHandler) sdk.MethodHandler {
	return func(ctx context.Context, method string, r sdk.Request) (sdk.Result, error) {
		switch r := r.(type) {
		case *sdk.ListToolsRequest:
			ctx, cancel := context.WithTimeout(ctx, AnswerWithin/2)
			defer cancel()
			if err := s.refresh(ctx); err != nil {
				s.cfg.Logger.Warn("cannot refresh the list of operations; serving the cached list", "err", err)
			}
		case *sdk.CallToolRequest:
			return s.routeCall(ctx, r, next)
		}
		return next(ctx, method, r)
	}
}

// routeCall calls a tool's handler, and leaves only unknown names to the SDK. The SDK knows only the
// listed tools, and a refresh can remove one at any moment, but a repeated step must still get its
// result (invariant T4).
func (s *Server) routeCall(ctx context.Context, r *sdk.CallToolRequest, next sdk.MethodHandler) (sdk.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerWithin-progressInterval/4) // includes the time for a refresh
	defer cancel()
	handle, err := s.findHandler(ctx, r.Params.Name)
	switch {
	case handle != nil:
		return handle(ctx, r)
	case err == nil:
		return next(ctx, "tools/call", r)
	}
	var a toolArgs
	if argErr := a.parse(r.Params.Arguments); argErr != nil {
		return newRefusedResult(a.Step, argErr).toToolResult()
	}
	return newUnreachableResult(a.Step).toToolResult()
}

// findHandler returns the handler of a tool, or nil if there is no such tool. If it returns an
// error, the tool may exist, and an earlier server process may have submitted the call's step.
func (s *Server) findHandler(ctx context.Context, name string) (sdk.ToolHandler, error) {
	if handle, isListed := s.findCachedHandler(name); isListed {
		return handle, nil
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerWithin/2)
	defer cancel()
	err := s.refresh(ctx)
	if err != nil {
		s.cfg.Logger.Warn("cannot refresh the tool list after a call to an unlisted tool", "tool", name, "err", err)
	}
	if handle, _ := s.findCachedHandler(name); handle != nil {
		return handle, nil
	}
	return nil, err
}

// findCachedHandler is like [Server.findHandler], but does not contact the ledger.
func (s *Server) findCachedHandler(name string) (handle sdk.ToolHandler, isListed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch name {
	case toolBudget:
		return s.handleBudgetTool, true
	case toolStatus:
		return s.handleStatusTool, true
	}
	if o, known := s.operations[name]; known {
		return s.newHandler(o), s.isListed(o)
	}
	return nil, false
}

func (s *Server) newHandler(o catalogEntry) sdk.ToolHandler {
	return func(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
		return s.handleToolCall(ctx, r, o)
	}
}
