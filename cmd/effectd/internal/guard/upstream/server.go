// Package upstream connects a guard to the MCP server behind it, which is a child process or a
// remote server.
package upstream

import (
	"context"
	"encoding/json/jsontext"
)

// A Server exchanges JSON-RPC messages with an MCP server. It never sends a message twice. Its
// methods may be called concurrently, except that only one goroutine calls Receive.
type Server interface {
	// Ready does the work that would otherwise make the next request fail, such as refreshing a token.
	// It sends no tool call.
	Ready(ctx context.Context) error
	// Send passes on one message, which has no line break, and does not wait for the response. An
	// error means that the server is gone, and may have received the message.
	Send(message []byte) error
	// Receive returns the server's next message, or an error if there will be no more.
	Receive() (Message, error)
	// Close ends the server or its session, and makes Receive return.
	Close() error
}

// A Message has either the text of a message from the server, or a failure.
type Message struct {
	Text    []byte // without a line break
	Failure *Failure
}

// A Failure reports that a request will never get a response.
type Failure struct {
	ID jsontext.Value // of the request
	// NotSent is true only if it is proven that the server did not perform the request.
	NotSent bool
	Cause   error // for the agent to read, so it contains no credential
}
