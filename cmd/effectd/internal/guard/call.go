package guard

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A call is a tools/call request of the client. The functions in this file run under guard.mu.
type call struct {
	message
	tool        string
	arrived     time.Time
	hasOldRoots bool
	write       *write      // nil until the call has joined one
	hold        *time.Timer // set together with write
	reports     int         // of progress
	reportedAt  time.Time
}

// continues reports whether the call answers an input_required result.
func (c *call) continues() bool {
	return c.params.get("requestState") != nil || c.params.get("inputResponses") != nil
}

func (g *guard) handleCall(line []byte, m message) {
	c := &call{message: m, tool: stringOf(m.params.get("name")), arrived: time.Now()}
	g.calls[keyOf(c.id)] = c
	_, isKnown := g.catalog.tools[c.tool]
	switch {
	case g.passes(c.tool), isKnown && g.undecided.isEmpty():
		g.route(line, c)
	default:
		g.undecided.add(func() {
			g.lookUpTool(c)
			g.locked(func() { g.route(line, c) })
		})
	}
}

func (g *guard) isRead(name string) bool {
	return g.countsAsRead(name, g.catalog.tools[name].isRead)
}

// passes reports whether a call of the tool goes to the server as a read.
func (g *guard) passes(name string) bool {
	if !g.isRead(name) {
		return false
	}
	_, mayBeAsked := g.findAskForRead(name)
	return !mayBeAsked
}

func (g *guard) isOpen(c *call) bool { return g.calls[keyOf(c.id)] == c }

// route passes a read on, and starts or joins the write of any other call.
func (g *guard) route(line []byte, c *call) {
	switch {
	case !g.isOpen(c):
	case g.passes(c.tool):
		g.closeCall(c)
		g.observeClient(c.message)
		g.sendToServer(line)
	case g.ctx.Err() != nil:
		g.answer(c, replyUnrecorded(context.Cause(g.ctx)))
	case c.hasOldRoots:
		g.answer(c, replyUnrecorded(errRootsChanged))
	default:
		g.routeWrite(c)
	}
}

func (g *guard) routeWrite(c *call) {
	step, payload, err := g.parseWrite(c)
	_, isSent := g.sent[step]
	switch w := g.writes[step]; {
	case err != nil:
		g.answer(c, replyInvalid(err))
	case w == nil && !isSent && !c.continues():
		g.startWrite(step, payload).join(c)
	case w == nil || !w.accepts(c, payload):
		payload.Roots = g.roots.uris
		g.refuseStep(c, step, payload)
	case w.kept != nil:
		g.answer(c, *w.kept)
		w.kept = nil
		if w.stage == stageEnded {
			delete(g.writes, step)
		}
	default:
		w.join(c)
	}
}

// parseWrite separates the step from the arguments that the server will receive.
func (g *guard) parseWrite(c *call) (step string, payload wire.GuardedCall, err error) {
	arguments, name := c.params.child("arguments"), g.catalog.tools[c.tool].stepArgument
	kind := "this tool counts as a write"
	if name == "" {
		kind = "the server has not listed this tool, which therefore counts as a write"
		for name = stepArgument; arguments.has(stepPrefix + name); {
			name = stepPrefix + name
		}
	}
	if g.isRead(c.tool) {
		if ask, isFound := g.findAskForRead(c.tool); isFound {
			kind = wire.GuardedCall{Session: wire.UnmatchedAskMark + ask}.DescribeUnmatchedAsk() + ". Until then, " + kind
		}
	}
	step = stringOf(arguments.get(name))
	if strings.TrimSpace(step) == "" || len(step) > events.MaxID || strings.ContainsFunc(step, unicode.IsControl) {
		return "", payload, fmt.Errorf("%s, and needs the argument %q: a printable string of at most %d bytes that names this one action", kind, name, events.MaxID)
	}
	if !c.params.get("arguments").IsValid(jsontext.AllowInvalidUTF8(true)) {
		return "", payload, errors.New("a key is repeated in the arguments")
	}
	text := arguments.without(name).text()
	payload = wire.GuardedCall{Server: g.Name, Tool: c.tool, Arguments: string(text), Directory: g.Directory, URL: g.URL, Session: g.session}
	err = text.Canonicalize(jsontext.CanonicalizeRawInts(false), jsontext.AllowInvalidUTF8(true))
	payload.ArgumentsSHA256 = events.DigestBytes(text)
	return step, payload, err
}

// accepts reports whether c repeats the write, or is the continuation that the write waits for.
func (w *write) accepts(c *call, payload wire.GuardedCall) bool {
	if sameCallOf(payload) != sameCallOf(w.payload) {
		return false
	}
	if w.stage == stageInput && w.kept == nil {
		isAnswer := c.continues() || len(w.question.child("inputRequests")) == 0
		return isAnswer && keyOf(c.params.get("requestState")) == keyOf(w.question.get("requestState"))
	}
	return w.stage >= stageSent || !c.continues()
}

// join makes c wait for the write's next reply, until the hold ends.
func (w *write) join(c *call) {
	g := w.g
	if len(w.calls) == 0 {
		g.line = append(g.line, w)
	}
	c.write, w.calls = w, append(w.calls, c)
	c.hold = time.AfterFunc(g.holdTime()-time.Since(c.arrived), func() { w.endHold(c) })
	w.wake()
}

// answer replies to a call, unless it is closed.
func (g *guard) answer(c *call, r reply) {
	if !g.isOpen(c) {
		return
	}
	g.closeCall(c)
	if r.delivery != nil {
		g.sendResult(c, r)
	} else {
		g.sendToClient(r.responseTo(c))
	}
}

// answerAll replies to the write's open calls.
func (w *write) answerAll(r reply) {
	for len(w.calls) > 0 {
		w.g.answer(w.calls[0], r)
	}
}

func (g *guard) cancelCall(c *call) {
	g.closeCall(c)
	if w := c.write; w != nil && len(w.calls) == 0 {
		w.stop(errCanceled)
		w.abandon(errCanceled)
	}
}

func (g *guard) closeCall(c *call) {
	delete(g.calls, keyOf(c.id))
	w := c.write
	if w == nil {
		return
	}
	c.hold.Stop()
	w.calls = slices.DeleteFunc(w.calls, func(other *call) bool { return other == c })
	if len(w.calls) == 0 {
		g.line = slices.DeleteFunc(g.line, func(other *write) bool { return other == w })
		g.wakeNext()
	}
}
