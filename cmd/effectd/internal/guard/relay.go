package guard

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
)

// A forwardedRequest is a request of the client that the guard has passed on.
type forwardedRequest struct {
	method     string
	generation int // of the catalog at that time
	hasCursor  bool
}

func (g *guard) handleClientLine(line []byte) {
	messages, err := parseClientLine(line)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range messages {
		if m.isRequest() && g.isInUse(m.id) {
			err = fmt.Errorf("the ID %.80s is in use", m.id)
		} else if m.isRequest() {
			delete(g.answered, keyOf(m.id))
			g.observeClientInfo(m)
		}
	}
	switch first := messages[0]; {
	case g.ctx.Err() != nil:
	case err != nil:
		g.refuse(line, messages, err)
	case first.method == methodCall:
		g.handleCall(line, first)
	default:
		passes := false
		for _, m := range messages {
			passes = g.observeClient(m) || passes
		}
		if passes {
			g.sendToServer(line)
		}
	}
}

func (g *guard) isInUse(id jsontext.Value) bool {
	key := keyOf(id)
	_, isForwarded := g.forwarded[key]
	return isForwarded || g.calls[key] != nil || g.isOwn(key)
}

// refuse answers a line that is not passed on. An error never has an ID that is in use, because the
// client would take it for the result of the earlier request.
func (g *guard) refuse(line jsontext.Value, messages []message, cause error) {
	code, text := codeInvalidRequest, "the message was not passed on, because the server might misread it: "+cause.Error()
	if !line.IsValid(lenient) {
		code = codeParseError
	}
	var responses []jsontext.Value
	for _, m := range messages {
		if m.isRequest() && !g.isInUse(m.id) {
			responses = append(responses, newErrorResponse(m.id, code, text))
		}
	}
	switch {
	case len(responses) == 0:
		g.sendToClient(newErrorResponse(nil, code, text))
	case line.Kind() == '[':
		g.sendToClient(arrayOf(responses...))
	default:
		g.sendToClient(responses[0])
	}
}

// observeClient takes note of a message, and reports whether the server should get it.
func (g *guard) observeClient(m message) (passes bool) {
	g.observeRoots(m)
	if m.isRequest() {
		g.forwarded[keyOf(m.id)] = forwardedRequest{m.method, g.catalog.generation, stringOf(m.params.get("cursor")) != ""}
	} else if m.method == methodCancel {
		key := keyOf(m.params.get("requestId"))
		delete(g.forwarded, key)
		if c := g.calls[key]; c != nil {
			g.cancelCall(c)
			return false
		}
		g.cancelResult(key, stringOf(m.params.get("reason")))
	}
	return true
}

// handleServerLine returns the line for the client, if there is one.
func (g *guard) handleServerLine(line []byte) (forClient []byte, passes bool) {
	batch := itemsOf(line)
	if len(batch) == 0 {
		return g.handleServerMessage(line)
	}
	var rest []jsontext.Value
	isChanged := false
	for _, text := range batch {
		forClient, passes := g.handleServerMessage(text)
		isChanged = isChanged || !bytes.Equal(forClient, text)
		if passes {
			rest = append(rest, forClient)
		}
	}
	if isChanged {
		line = arrayOf(rest...)
	}
	return line, len(rest) > 0
}

func (g *guard) handleServerMessage(text []byte) (forClient []byte, passes bool) {
	m, err := parseMessage(text)
	key := keyOf(m.id)
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case m.method == "notifications/tools/list_changed":
		g.catalog.invalidate()
	case m.method == "roots/list":
		g.roots.expectResponse(key)
	case m.method != "":
	case g.isOwn(key):
		if err != nil {
			err = errors.New("the server's response is not valid JSON")
		}
		g.resolve(key, response{object: m.object, err: err})
		return nil, false
	default:
		request := g.forwarded[key]
		delete(g.forwarded, key)
		if request.method == methodList && err == nil {
			return g.presentTools(m, request), true
		}
		if isHandshake(request.method) && err == nil && m.get("result").Kind() == '{' {
			return addInstructions(m), true
		}
	}
	return text, true
}

// A transportError is the failure of a request that may have left the guard, such as an HTTP status.
type transportError struct{ error }

func (e transportError) Unwrap() error { return e.error }

func (g *guard) handleFailure(f *upstream.Failure) {
	key := keyOf(f.ID)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.resolve(key, response{err: transportError{f.Cause}, isUnsent: f.NotSent})
	if _, isForwarded := g.forwarded[key]; isForwarded {
		delete(g.forwarded, key)
		g.sendToClient(newErrorResponse(f.ID, codeInternalError, f.Cause.Error()))
	}
}

// A response is the result of one of the guard's own requests.
type response struct {
	object
	err      error // why there is no response
	isUnsent bool  // it is proven that the server did not perform the request
}

func (g *guard) isOwn(key idKey) bool { return strings.HasPrefix(string(key), `"`+g.session) }

func (g *guard) resolve(key idKey, r response) {
	if waiting := g.own[key]; waiting != nil {
		waiting <- r
		delete(g.own, key)
	}
}

// exchange sends a request under an ID of the guard's own (invariant G6), and waits for the response
// until ctx is done. The request is not sent if check, which runs right before that, returns an error.
func (g *guard) exchange(ctx context.Context, request object, check func() error) response {
	waiting, isSent := make(chan response, 1), false
	g.mu.Lock()
	g.lastID++
	id := quote(g.session + "-" + strconv.Itoa(g.lastID))
	key := keyOf(id)
	g.own[key] = waiting
	g.mu.Unlock()
	g.toServer.add(func() {
		g.locked(func() {
			if err := check(); err != nil {
				g.resolve(key, response{err: err, isUnsent: true})
			}
			isSent = g.own[key] != nil
		})
		if isSent && g.Server.Send(request.with("id", id).text()) != nil {
			g.locked(func() { g.resolve(key, response{err: errServerGone}) })
		}
	})
	cause := errServerGone
	select {
	case r := <-waiting:
		return r
	case <-g.serverGone:
	case <-ctx.Done():
		cause = context.Cause(ctx)
	}
	g.locked(func() {
		if isSent && ctx.Err() != nil {
			g.sendToServer(envelope.with("method", quote(methodCancel)).with("params", object{}.with("requestId", id).text()).text())
		}
		g.resolve(key, response{err: cause, isUnsent: !isSent})
	})
	return <-waiting
}
