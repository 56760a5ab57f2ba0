package mcpserver

import (
	"context"
	"sync"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events/base/tracecontext"
)

// progressInterval is the time between progress notifications.
const progressInterval = time.Second

// beginCall returns a context for a tool call that expires within [AnswerWithin] and carries the
// client's trace context. It also starts sending progress notifications if the client requested
// them. The caller must call the returned function before replying.
func (s *Server) beginCall(ctx context.Context, r *sdk.CallToolRequest, message string) (context.Context, func()) {
	if parent, ok := r.Params.Meta["traceparent"].(string); ok {
		state, _ := r.Params.Meta["tracestate"].(string)
		ctx = tracecontext.WithState(ctx, parent, state)
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerWithin-progressInterval/4)
	token := r.Params.GetProgressToken()
	if token == nil {
		return ctx, cancel
	}
	var notifier sync.WaitGroup
	notifier.Go(func() {
		ticker := time.NewTicker(progressInterval)
		defer ticker.Stop()
		for n := 1.0; ; n++ {
			if err := r.Session.NotifyProgress(ctx, &sdk.ProgressNotificationParams{ProgressToken: token, Progress: n, Message: message}); err != nil {
				return // the client disconnected, or the call has finished
			}
			message = "in progress"
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		}
	})
	return ctx, func() {
		cancel()
		notifier.Wait()
	}
}
