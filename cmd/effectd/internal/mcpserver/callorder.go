package mcpserver

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// maxTurn is how long a write waits for one earlier call, which the SDK may have dropped.
const maxTurn = 3 * AnswerWithin

// A callOrder is the order of one session's tool calls. The SDK handles them concurrently, so
// writes that are sent together would reach the ledger in any order.
type callOrder struct {
	mu    sync.Mutex
	turns []callTurn // the calls that may still submit a write, oldest first
}

type callTurn struct {
	id    jsonrpc.ID
	ended chan struct{}
}

type callOrderKey struct{}

// callOrderOf returns the order of the session, or an empty one if its transport has none.
func callOrderOf(ctx context.Context) *callOrder {
	if o, ok := ctx.Value(callOrderKey{}).(*callOrder); ok {
		return o
	}
	return &callOrder{}
}

// withCallOrder returns the context for a session. If the transport is from [Stdio], it records the
// order of the calls. Wrapping the connection instead would hide the SDK's unexported methods.
func withCallOrder(ctx context.Context, t sdk.Transport) context.Context {
	o := &callOrder{}
	if t, ok := t.(*sdk.IOTransport); ok {
		if f, ok := t.Reader.(*lineFilter); ok {
			f.onToolCall = o.addTurn
		}
	}
	return context.WithValue(ctx, callOrderKey{}, o)
}

func (o *callOrder) addTurn(id jsonrpc.ID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.turns = append(o.turns, callTurn{id, make(chan struct{})})
}

// awaitTurn waits until the turns of the earlier calls have ended, or ctx is done.
func (o *callOrder) awaitTurn(ctx context.Context, id jsonrpc.ID) {
	o.mu.Lock()
	earlier := slices.Clone(o.turns[:max(0, o.indexOf(id))])
	o.mu.Unlock()
	for _, turn := range earlier {
		select {
		case <-turn.ended:
		case <-ctx.Done():
		case <-time.After(maxTurn):
			o.endTurn(turn.id)
		}
	}
}

func (o *callOrder) endTurn(id jsonrpc.ID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i := o.indexOf(id); i >= 0 {
		close(o.turns[i].ended)
		o.turns = slices.Delete(o.turns, i, i+1)
	}
}

func (o *callOrder) indexOf(id jsonrpc.ID) int {
	return slices.IndexFunc(o.turns, func(t callTurn) bool { return t.id == id })
}
