package guard

import (
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
	"github.com/effectd/effectd/events/wire"
)

// retry makes the call of the step "a" under another step.
func (w *world) retry(id int, step string) {
	w.client(strings.Replace(callLine(id, "put", "a", ""), `"step":"a"`, `"step":"`+step+`"`, 1))
}

func TestLostResultIsNotRepeatedUnasked(t *testing.T) {
	nothing, cancel := func(*world) {}, func(w *world) { w.cancel(1) }
	endHold := func(w *world) { w.pass(DefaultHold) }
	for name, c := range map[string]struct {
		before, after func(*world)
		isLost        bool
	}{
		"delivered":           {nothing, nothing, false},
		"broken pipe":         {func(w *world) { w.set(func() { w.writeErr = io.ErrClosedPipe }) }, nothing, true},
		"canceled":            {cancel, nothing, true},
		"crossed":             {nothing, cancel, true},
		"crossed and fetched": {nothing, func(w *world) { w.cancel(1); w.call(2, "put", "a") }, false},
		"canceled much later": {nothing, func(w *world) { w.pass(time.Minute); w.cancel(1) }, false},
		"reused ID":           {nothing, func(w *world) { w.call(1, "look", ""); w.cancel(1) }, false},
		"slow":                {endHold, nothing, true},
		"slow and fetched":    {endHold, func(w *world) { w.call(2, "put", "a") }, false},
		"routine cancellation": {func(w *world) { w.initialize("opencode", "1.19.5") }, func(w *world) {
			w.client(`{"method":"notifications/cancelled","params":{"requestId":1,"reason":"AbortError: The operation was aborted."}}`)
		}, false},
	} {
		inWorld(t, func(w *world) {
			w.Log(name)
			w.call(1, "put", "a")
			request := w.wantServer("put")
			c.before(w)
			w.respond(request, resultDone)
			c.after(w)
			w.set(func() { w.toServer, w.writeErr = nil, nil })
			if w.retry(8, "b"); c.isLost {
				w.wantEffect("b", wire.StatePrepared)
				w.approve("b")
			}
			w.respond(w.wantServer("put"), resultDone)
			w.retry(9, "c")
			w.wantServer("put")
		})
	}
}

func TestResultAfterTheClientsExitIsLost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "put", "a")
		w.in.Close()
		w.pass(time.Second)
		w.respond(w.wantServer("put"), resultDone)
		w.wantClient(resultDone)
		w.wantEffect("a", wire.StateSettled, StatusSucceeded)
		if len(w.marks) != 1 {
			w.Errorf("marks = %v, want that of the step", w.marks)
		}
	})
}

func TestWriteIsNotSentWithoutItsMark(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(func() { w.markErr = syscall.ENOSPC })
		w.call(1, "put", "a")
		w.wantServer()
		w.wantClient("no space")
		w.wantEffect("a", "", StatusNotSent)
	})
}

func TestResultLostDuringThePreparationStopsTheWrite(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "put", "a")
		w.respond(w.wantServer("put"), resultDone)
		w.set(func() { w.onPrepare = func() { w.marks["a"] = sameCallOf(w.effects["a"].call) } })
		w.retry(2, "b")
		w.wantServer()
		w.wantClient(resultDone, "has just been sent")
	})
}

func TestUnreadResultIsLost(t *testing.T) {
	inWorld(t, func(w *world) {
		for id, step := range []string{"read", "unread"} {
			w.call(id, "put", step)
			w.respond(w.wantServer("put"), resultDone)
			w.unread = len(w.wantClient(resultDone) + "\n")
		}
		w.in.Close()
		w.pass(time.Second)
		if _, isMarked := w.marks["unread"]; !isMarked || len(w.marks) != 1 {
			w.Errorf("marks = %v, want only that of the unread result", w.marks)
		}
	})
}

func TestRejectedWriteIsNotCalledUnsent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "put", "a")
		w.fromServer <- upstream.Message{Failure: &upstream.Failure{ID: []byte(idOf(w.wantServer("put"))), Cause: errors.New("status 403"), NotSent: true}}
		w.pass(time.Second)
		w.wantClient("did not reach the tool: status 403")
	})
}
