package mcpcall

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
)

// statelessVersion is the protocol version that has no `initialize` handshake.
const statelessVersion = "2026-07-28"

// handshakeVersions are the supported protocol versions that use the `initialize` handshake,
// newest first.
var handshakeVersions = []string{"2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"}

// maxToolPages is the maximum number of pages to read from tools/list.
const maxToolPages = 1000

// A Tool describes one of a server's tools. All of its fields come from the server and must be
// treated as untrusted.
type Tool struct {
	Name        string         `json:"name"`
	Description string         `json:"description"`
	InputSchema jsontext.Value `json:"inputSchema"`
	Annotations struct {
		ReadOnlyHint any `json:"readOnlyHint"`
	} `json:"annotations"`
	Execution jsontext.Value `json:"execution"`
}

// RequiresTask reports whether the server runs the tool only as an MCP task, which [Session.Call]
// never requests.
func (t Tool) RequiresTask() bool {
	var execution struct {
		TaskSupport string `json:"taskSupport"`
	}
	return decode(t.Execution, &execution) == nil && execution.TaskSupport == "required"
}

// SchemaSHA256 returns the SHA-256 digest of the tool's input schema, after canonicalizing the
// schema as specified in RFC 8785.
func (t Tool) SchemaSHA256() events.Digest {
	schema := t.InputSchema.Clone()
	_ = schema.Canonicalize() // if this fails, the schema is hashed as it was received
	return events.DigestBytes(schema)
}

// A Session is one caller's handle to a server. It is not safe for concurrent use.
type Session struct {
	Tools []Tool // the server's tools at the time the session was opened

	pool   *Pool
	server Server
	link   *serverConn
}

// Close ends the session, but leaves the server running. Call it exactly once.
func (s *Session) Close() { s.pool.release(s.link) }

// Call sends a `tools/call` request at most once and returns an [Answer] that reports only what is
// known for certain about the result (invariants P1 to P4). The arguments must be a JSON object.
// Call returns by the deadline, or soon after ctx is canceled.
func (s *Session) Call(ctx context.Context, tool Tool, arguments []byte, deadline time.Time) Answer {
	params := object{"name": tool.Name, "arguments": jsontext.Value(arguments)}
	if parent := tracecontext.Of(ctx); parent != "" {
		params["_meta"] = object{"traceparent": parent}
	}
	var header [][2]string
	if s.link.version == statelessVersion && s.server.Post != nil {
		header = buildCallHeaders(tool, arguments)
	}
	return s.send(ctx, request{ID: s.link.lastID.Add(1), Method: "tools/call", Params: params}, header, deadline)
}

var clientInfo = object{"name": "effectd", "version": "1"}

// send writes one message, and waits for the response unless the message is a notification.
func (s *Session) send(ctx context.Context, r request, header [][2]string, deadline time.Time) Answer {
	r.JSONRPC = "2.0"
	if s.link.version == statelessVersion {
		meta, ok := r.Params["_meta"].(object)
		if !ok {
			meta = object{}
		}
		const prefix = "io.modelcontextprotocol/"
		meta[prefix+"protocolVersion"], meta[prefix+"clientInfo"], meta[prefix+"clientCapabilities"] = statelessVersion, clientInfo, object{}
		r.Params["_meta"] = meta
	}
	body, err := json.Marshal(r, json.Deterministic(true))
	if err != nil {
		return newNotSentAnswer("the request cannot be encoded")
	}
	if s.server.Post != nil {
		return s.post(ctx, r, body, header, deadline)
	}
	return s.link.process.exchange(ctx, r, body, deadline)
}

// ErrUnauthorized reports that an HTTP server requires credentials, or has rejected them.
var ErrUnauthorized = errors.New("the server requires a sign-in or other credentials (HTTP status 401)")

// query sends a read-only request and decodes the result.
func (s *Session) query(ctx context.Context, method string, params object, result any, deadline time.Time) (Answer, error) {
	a := s.send(ctx, request{ID: s.link.lastID.Add(1), Method: method, Params: params}, nil, deadline)
	if a.Status == http.StatusUnauthorized {
		return a, ErrUnauthorized
	}
	if a.Sent != Answered {
		return a, fmt.Errorf("%s: %s", method, a.Detail)
	}
	if decode(a.Body, result) != nil {
		return a, fmt.Errorf("%s: the server's result is malformed", method)
	}
	return a, nil
}

// connect performs the handshake with the server. For a stdio server, it starts the server process
// first.
func (s *Session) connect(ctx context.Context, deadline time.Time) (err error) {
	if s.server.Post != nil {
		return s.handshake(ctx, deadline)
	}
	if s.link.process, err = startProcess(s.pool, s.server); err != nil {
		return fmt.Errorf("start %s: %w", s.server.Command[0], err)
	}
	if err = s.handshake(ctx, deadline); err != nil {
		return fmt.Errorf("%w%s", err, s.link.process.formatExitReport(ctx))
	}
	return nil
}

func (s *Session) handshake(ctx context.Context, deadline time.Time) error {
	var result struct {
		ProtocolVersion string `json:"protocolVersion"`
	}
	params := object{"protocolVersion": handshakeVersions[0], "capabilities": object{}, "clientInfo": clientInfo}
	a, err := s.query(ctx, "initialize", params, &result, deadline)
	if err == nil {
		s.link.sessionID = a.Headers["mcp-session-id"] // deleted even if the handshake fails later
	}
	switch {
	case err != nil && a.Reason == events.ReasonUnclassified && s.probeStatelessSupport(ctx, deadline):
		return nil
	case err != nil:
		return err
	case !slices.Contains(handshakeVersions, result.ProtocolVersion):
		return fmt.Errorf("initialize: the server's protocol version %.20q is not supported", result.ProtocolVersion)
	}
	s.link.version = result.ProtocolVersion
	if a := s.send(ctx, request{Method: "notifications/initialized"}, nil, deadline); a.Sent != Answered {
		return errors.New("notifications/initialized: " + a.Detail)
	}
	return nil
}

// probeStatelessSupport reports whether the server supports the stateless protocol.
func (s *Session) probeStatelessSupport(ctx context.Context, deadline time.Time) bool {
	var result struct {
		SupportedVersions []string `json:"supportedVersions"`
	}
	s.link.version = statelessVersion
	_, err := s.query(ctx, "server/discover", object{}, &result, deadline)
	return err == nil && slices.Contains(result.SupportedVersions, statelessVersion)
}

func (s *Session) listTools(ctx context.Context, deadline time.Time) error {
	params, size := object{}, 0
	for range maxToolPages {
		var page struct {
			Tools      []Tool `json:"tools"`
			NextCursor string `json:"nextCursor"`
		}
		a, err := s.query(ctx, "tools/list", params, &page, deadline)
		if err != nil {
			return err
		}
		size += len(a.Body)
		if size > maxMessageBytes {
			break
		}
		s.Tools = append(s.Tools, page.Tools...)
		if page.NextCursor == "" {
			return nil
		}
		params = object{"cursor": page.NextCursor}
	}
	return fmt.Errorf("tools/list: the server's tool list exceeds the limit of %d pages or %d MiB", maxToolPages, maxMessageBytes>>20)
}
