package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// TransferTimeout is how long a client may take to send a request body or to receive a response.
const TransferTimeout = 10 * time.Second

// A Node serves the requests of authenticated users.
type Node interface {
	// Authenticate checks the token that has the given digest. It returns nil if the token is
	// valid, and a refusal otherwise.
	Authenticate(ctx context.Context, token events.Digest) *wire.Error
	// Serve handles a request on behalf of the user who owns the token, and records that user as
	// the request's caller. The context is canceled when the client disconnects.
	Serve(ctx context.Context, token events.Digest, r endpoint.Request) (any, *wire.Error)
	// NoteRefusal is called for each refused request with a well-formed token. The request's caller is
	// only the user whom the token names.
	NoteRefusal(ctx context.Context, token events.Digest, r endpoint.Request, refusal *wire.Error)
}

// unknownVerb replaces an unrecognized path in a denial, because the path may contain a secret.
const unknownVerb wire.Verb = "unknown"

// A response repeats this header of its request, so that a client can detect a response to another one.
const (
	requestIDHeader = "Effectd-Request-Id"
	maxRequestID    = 64
)

// Handler returns the handler for the paths under [wire.HTTPPrefix].
func Handler(node Node) http.Handler {
	verbs := wire.Verbs()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id := r.Header.Get(requestIDHeader); id != "" && len(id) <= maxRequestID {
			w.Header().Set(requestIDHeader, id)
		}
		token, named, refusal := hashBearerToken(r.Header)
		if refusal == nil {
			refusal = node.Authenticate(r.Context(), token)
		}
		verb := wire.Verb(strings.TrimPrefix(r.URL.Path, wire.HTTPPrefix))
		if !slices.Contains(verbs, verb) {
			verb = unknownVerb
		}
		switch {
		case refusal != nil:
		case verb == unknownVerb:
			refusal = wire.NewError(wire.UnknownVerb, "the path must be /v1/ followed by a verb, such as /v1/effect.submit; "+
				"to list the verbs, run effectd schema --openapi")
		case verb.Spec().ExposesLog:
			refusal = wire.NewError(wire.UnknownVerb, string(verb)+" is available only on NATS; connect with the key of an "+
				"auditor who has access to the log")
		case r.Method != http.MethodPost:
			w.Header().Set("Allow", http.MethodPost)
			refusal = wire.NewError(wire.MethodNotAllowed, "this API accepts only POST requests")
		}
		var body []byte
		if refusal == nil {
			body, refusal = ReadBody(w, r, wire.MaxHTTPBody)
		}
		note := func(refusal *wire.Error) {
			if refusal != nil && named.Principal != "" {
				node.NoteRefusal(r.Context(), token, endpoint.Request{Caller: named, Verb: verb, Body: body}, refusal)
			}
		}
		if refusal != nil {
			note(refusal)
			RefuseUnread(w, r, refusal)
			return
		}
		reply, refusal := node.Serve(r.Context(), token, endpoint.Request{Verb: verb, Body: body, Header: extractHeaders(r.Header)})
		note(refusal)
		Respond(w, reply, refusal)
	})
}

// hashBearerToken returns the digest of the bearer token in a request's Authorization header, and the
// user whom the token names, if any (invariants A1 and A2).
func hashBearerToken(h http.Header) (events.Digest, endpoint.Caller, *wire.Error) {
	scheme, token, _ := strings.Cut(h.Get("Authorization"), " ")
	token = strings.TrimSpace(token)
	if len(h["Authorization"]) != 1 || !strings.EqualFold(scheme, "Bearer") || token == "" {
		return "", endpoint.Caller{}, wire.NewError(wire.Unauthenticated, "the request must have exactly one \"Authorization: Bearer TOKEN\" header; the ledger's owner "+
			"can create a token with effectd user token NAME")
	}
	// Strip any byte-order mark, because a token file may start with one.
	text := events.WithoutMark([]byte(token))
	tenant, principal, _ := wire.UserOfToken(string(text))
	return events.DigestBytes(text), endpoint.Caller{Tenant: tenant, Principal: principal}, nil
}

// extractHeaders returns a request's trace context and stated process. No other headers are passed on to
// the node (invariant A2).
func extractHeaders(h http.Header) map[string][]string {
	passed := map[string][]string{}
	if parent := h["Traceparent"]; parent != nil {
		passed[tracecontext.Header], passed[tracecontext.StateHeader] = parent, h["Tracestate"]
	}
	if process := h[wire.HeaderProcess]; process != nil {
		passed[wire.HeaderProcess] = process
	}
	return passed
}

// ReadBody reads a request body, which must be no longer than limit bytes and must arrive within
// [TransferTimeout] (invariant A3). If ReadBody returns a refusal, the caller should send it with
// [RefuseUnread].
func ReadBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, *wire.Error) {
	if r.ContentLength > limit {
		return nil, newTooLargeError(limit)
	}
	conn := http.NewResponseController(w)
	// SetReadDeadline fails only if the connection is closed.
	_ = conn.SetReadDeadline(time.Now().Add(TransferTimeout))
	body, err := io.ReadAll(io.LimitReader(r.Body, limit+1))
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, wire.NewError(wire.RequestTimeout, fmt.Sprintf("the request was not processed because its body did not "+
			"arrive within %v; retry the request", TransferTimeout))
	case err != nil:
		return nil, wire.NewError(wire.InvalidRequest, "the request was not processed because its body is truncated or has "+
			"malformed chunked encoding")
	case int64(len(body)) > limit:
		return nil, newTooLargeError(limit)
	}
	// Clear the deadline so that it cannot cancel a long-running request.
	_ = conn.SetReadDeadline(time.Time{})
	return body, nil
}

func newTooLargeError(limit int64) *wire.Error {
	return wire.NewError(wire.RecordTooLarge, fmt.Sprintf("the request exceeds the limit of %d bytes", limit))
}

// drainTimeout is how long the server keeps reading and discarding the body of a refused request.
// Closing a connection with unread data causes a TCP reset, which could make the client lose the
// response.
const drainTimeout = time.Second

// RefuseUnread refuses a request whose body was not read completely. It responds immediately, and
// then closes the connection instead of waiting for the rest of the body.
func RefuseUnread(w http.ResponseWriter, r *http.Request, refusal *wire.Error) {
	if r.ContentLength == 0 {
		Respond(w, nil, refusal)
		return
	}
	conn := http.NewResponseController(w)
	w.Header().Set("Connection", "close")
	_ = conn.EnableFullDuplex()
	_ = conn.SetReadDeadline(time.Now().Add(drainTimeout))
	Respond(w, nil, refusal)
	if conn.Flush() == nil {
		_, _ = io.CopyN(io.Discard, r.Body, 8*wire.MaxHTTPBody)
	}
}

// Respond writes an HTTP response that contains the refusal if there is one, and the reply
// otherwise (invariant A4).
func Respond(w http.ResponseWriter, reply any, refusal *wire.Error) {
	body, refusal := Encode(reply, refusal)
	h, status := w.Header(), http.StatusOK
	if refusal != nil {
		status = refusal.Code.Status()
		h.Set(wire.HTTPHeaderError, string(refusal.Code))
	}
	if status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="effectd"`)
	}
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(TransferTimeout))
	w.WriteHeader(status)
	_, _ = w.Write(body) // If the write fails, the client retries the request.
}

// Encode returns the JSON encoding of the refusal if there is one, and of the reply otherwise. A
// reply of type [events.Raw] is treated as already encoded. A reply that cannot be encoded or is
// too large is replaced with a refusal. The second result is the refusal that was encoded, if any.
func Encode(reply any, refusal *wire.Error) ([]byte, *wire.Error) {
	if refusal == nil {
		body, err := endpoint.EncodeReply(make([]byte, 0, 2<<10), reply)
		switch {
		case err != nil:
			refusal = wire.NewError(wire.CommitUnknown, "the reply cannot be encoded")
		case len(body) > wire.MaxHTTPBody:
			refusal = endpoint.ReplyTooLarge()
		default:
			return body, nil
		}
	}
	return endpoint.EncodeRefusal(refusal), refusal
}
