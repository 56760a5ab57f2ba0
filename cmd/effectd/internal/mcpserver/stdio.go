package mcpserver

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events/wire"
)

// maxMessageBytes limits a message on every transport. It is far above the ledger's own limits, so
// that an oversized call is normally refused in a tool result, which the agent can read.
const maxMessageBytes = sdk.DefaultMaxLineLength

var tooLargeMessage = fmt.Sprintf("%s: the message was ignored because it is longer than %d bytes", wire.RecordTooLarge, maxMessageBytes)

// Stdio returns a transport for newline-delimited JSON-RPC over the given streams. The transport
// does not close the streams. It replies to a malformed line with an error and continues, whereas
// the SDK's own transport would end the session.
func Stdio(in io.Reader, out io.Writer) sdk.Transport {
	w := &lockedWriter{w: out}
	return &sdk.IOTransport{Reader: &lineFilter{in: bufio.NewReader(in), out: w}, Writer: w, MaxLineLength: -1}
}

// lockedWriter serializes writes, so that replies from the filter and the SDK do not interleave.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}

func (*lockedWriter) Close() error { return nil }

// lineFilter is a reader that forwards only the lines that the SDK can decode.
type lineFilter struct {
	in      *bufio.Reader
	out     io.Writer
	pending []byte
	batches bool // whether the client's protocol version supports batches
}

func (*lineFilter) Close() error { return nil }

func (f *lineFilter) Read(p []byte) (int, error) {
	for len(f.pending) == 0 {
		line, tooLong, err := f.readLine()
		var refusal *jsonrpc.Error
		switch {
		case tooLong:
			refusal = &jsonrpc.Error{Code: jsonrpc.CodeInvalidRequest, Message: tooLargeMessage}
		case len(line) == 0 && err != nil:
			return 0, err
		case len(line) == 0:
			continue
		case !json.Valid(line):
			refusal = &jsonrpc.Error{Code: jsonrpc.CodeParseError, Message: "the line was ignored because it is not valid JSON"}
		case !f.isDecodable(line):
			refusal = &jsonrpc.Error{Code: jsonrpc.CodeInvalidRequest, Message: "the line was ignored because it is not a " +
				"valid JSON-RPC message for this protocol version"}
		default:
			f.pending = append(line, '\n')
			continue
		}
		if err := json.NewEncoder(f.out).Encode(map[string]any{"jsonrpc": "2.0", "id": nil, "error": refusal}); err != nil {
			return 0, err
		}
	}
	n := copy(p, f.pending)
	f.pending = f.pending[n:]
	return n, nil
}

// readLine returns the next line without surrounding white space. An overlong line is discarded
// without being buffered.
func (f *lineFilter) readLine() (line []byte, tooLong bool, err error) {
	for {
		part, err := f.in.ReadSlice('\n')
		tooLong = tooLong || len(line)+len(part) > maxMessageBytes
		if !tooLong {
			line = append(line, part...)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return bytes.TrimSpace(line), tooLong, err
		}
	}
}

// isDecodable reports whether a JSON value is either a single JSON-RPC message or a batch of
// messages that is allowed in this session.
func (f *lineFilter) isDecodable(value []byte) bool {
	messages := []json.RawMessage{value}
	if value[0] == '[' {
		messages = nil
		if !f.batches || json.Unmarshal(value, &messages) != nil || len(messages) == 0 {
			return false
		}
	}
	calls := map[jsonrpc.ID]bool{}
	for _, text := range messages {
		message, err := jsonrpc.DecodeMessage(text)
		if err != nil {
			return false
		}
		request, ok := message.(*jsonrpc.Request)
		if !ok || !request.IsCall() {
			continue
		}
		if calls[request.ID] {
			return false
		}
		calls[request.ID] = true
		var params sdk.InitializeParams
		if request.Method == "initialize" && json.Unmarshal(request.Params, &params) == nil {
			f.batches = params.ProtocolVersion == "2025-03-26" || params.ProtocolVersion == "2024-11-05"
		}
	}
	return true
}
