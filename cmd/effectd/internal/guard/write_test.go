package guard

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
	"github.com/effectd/effectd/events/wire"
)

func TestWritesTakeTurnsInTheOrderOfTheirCalls(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "pay", "a")
		w.call(2, "put", "b")
		w.call(3, "pay", "c")
		w.approve("c")
		w.wantServer()
		w.approve("a")
		for _, step := range []string{"a", "b", "c"} {
			w.pass(time.Second)
			w.respond(w.wantServer(`"arguments":{"to":"`+step+`"}`), resultDone)
		}
		w.wantClient(`{"id":1,`+resultDone+`}`, `"id":2`, `"id":3`)
		if w.summons != 1 {
			w.Errorf("opened %d approval pages, want 1", w.summons)
		}
	})
}

func TestLateApprovalWaitsForTheNextCall(t *testing.T) {
	for _, hasDesktop := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.set(func() { w.hasDesktop = hasDesktop })
			if w.call(1, "pay", "a"); hasDesktop {
				w.pass(DefaultHold - time.Second)
				w.wantClient()
				w.pass(time.Second)
			}
			w.wantClient("link-a")
			w.approve("a")
			w.wantEffect("a", wire.StatePermitted)
			w.call(2, "put", "b")
			w.respond(w.wantServer(`"b"`), resultDone)
			w.call(3, "pay", "a")
			w.respond(w.wantServer(`"a"`), resultDone)
			w.wantClient(`"id":2`, `"id":3,`+resultDone)
		})
	}
}

func TestSlowResultGoesToOneRepeat(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "put", "a")
		w.call(2, "put", "b")
		request := w.wantServer(`"a"`)
		w.pass(DefaultHold)
		w.wantClient("still running", "still running")
		w.call(3, "pay", "a")
		if text := w.wantClient("Not performed now"); strings.Contains(text, "new step") {
			w.Errorf("reply = %s, want no new step beside a running call", text)
		}
		w.call(1, "look", "x") // the ID is free again, and its response is not the write's
		w.respond(w.wantServer("look"), `"result":{}`)
		w.wantEffect("a", wire.StateDispatched)
		w.respond(request, resultDone)
		w.wantEffect("b", wire.StatePermitted)
		w.call(4, "put", "a")
		w.call(5, "put", "a")
		w.wantClient(`"result":{}`, `"id":4,`+resultDone, "Not performed now")
		w.wantServer()
	})
}

func TestResponseDecidesTheOutcome(t *testing.T) {
	for _, c := range []struct {
		tool, response, reply string
		want                  Status
	}{
		{"put", `"error":null,"result":{"isError":false}`, `"isError":false`, StatusSucceeded},
		{"put", `"result":{"task":{"taskId":"t"}}`, "taskId", StatusAccepted},
		{"put", `"result":{"resultType":"task","taskId":"t"}`, "taskId", StatusAccepted},
		{"put", `"result":{"isError":true,"structuredContent":{"a":1}}`, `true,"content":[{"type":"text","text":"{\"a\":1}"},{"type":"text","text":"` + mayHaveRun, StatusError},
		{"put", `"error":{"code":7,"message":"no"}`, `"code":7,"message":"no\n` + mayHaveRun, StatusError},
		{"put_safe", `"error":{"code":7,"message":"no"}`, `"no"}`, StatusFailed},
		{"put_safe", `"result":{"isError":true}`, `{"isError":true}`, StatusFailed},
		{"put_safe", `"error":{},"result":{}`, "", StatusUnanswered},
		{"put", `"result":{"isError":false,"isError":true}`, "", StatusUnanswered},
		{"put", `"result":{"isError":"true"}`, "", StatusUnanswered},
		{"put", `"result":{"resultType":"later"}`, "", StatusUnanswered},
		{"put", `"result":null`, "", StatusUnanswered},
		{"put", `"result":{"n":NaN}`, "unknown", StatusUnanswered},
	} {
		inWorld(t, func(w *world) {
			w.Log(c.response)
			w.call(1, c.tool, "a")
			w.respond(w.wantServer(c.tool), c.response)
			w.wantClient(c.reply)
			w.wantEffect("a", "", c.want)
		})
	}
}

func TestUnsentWritesAreGivenUp(t *testing.T) {
	for name, end := range map[string]func(*world){
		"cancellation": func(w *world) { w.cancel(1); w.cancel(2); w.cancel(3) },
		"new roots":    func(w *world) { w.client(`{"method":"notifications/roots/list_changed"}`); w.wantServer("roots") },
		"unannounced roots": func(w *world) {
			w.server(`{"id":1,"method":"roots/list"}`)
			w.client(`{"id":1,"result":{"roots":[{"uri":"file:///b"}]}}`)
			w.wantServer("roots")
		},
		"exit": func(w *world) { w.in.Close() },
	} {
		inWorld(t, func(w *world) {
			w.Log(name)
			w.set(func() { w.claimDelay = time.Second })
			w.call(1, "put", "claimed")
			w.call(2, "put", "next")
			w.call(3, "pay", "pending")
			end(w)
			w.pass(time.Minute)
			w.wantServer()
			w.wantEffect("claimed", "", StatusNotSent)
			w.wantEffect("next", wire.StateRefused)
			w.wantEffect("pending", wire.StateRefused)
		})
	}
}

func TestWriteBindsTheRootsThatTheServerIsAboutToGet(t *testing.T) {
	inWorld(t, func(w *world) {
		w.client(`{"id":0,"method":"initialize","params":{"capabilities":{"roots":{}}}}`)
		w.client(`{"method":"notifications/initialized"}`)
		w.call(1, "put", "a")
		w.server(`{"id":1,"method":"roots/list"}`)
		w.client(`{"id":1,"result":{"roots":[{"uri":"file:///a"}]}}`)
		w.wantServer("initialize", "initialized", "file:///a", "put")
		if got := w.effects["a"].call.Roots; !slices.Equal(got, []string{"file:///a"}) {
			w.Errorf("roots = %q, want file:///a", got)
		}
	})
}

func TestWriteIsNotSentAfterItsDeadline(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(func() { w.claimDelay = 11 * time.Minute })
		w.call(1, "put", "a")
		w.pass(time.Hour)
		w.wantServer()
		w.wantEffect("a", "", StatusNotSent)
	})
}

func TestSentWriteWithoutResponseIsUnknown(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "put", "canceled")
		request := w.wantServer("put")
		w.cancel(1)
		w.wantServer(`"requestId":` + idOf(request))
		w.respond(request, resultDone)
		w.wantClient()
		w.wantEffect("canceled", wire.StateUnknown, StatusUnanswered)

		w.call(2, "put", "silent")
		w.pass(10 * time.Minute)
		w.wantEffect("silent", wire.StateUnknown, StatusUnanswered)
		w.call(3, "put", "silent")
		w.wantClient("still running", "unknown")
		w.wantServer("silent", methodCancel)
	})
}

func TestEachInputRequestAllowsOneContinuation(t *testing.T) {
	const answer = `,"requestState":"s","inputResponses":{}`
	for name, c := range map[string]struct {
		next func(*world)
		want Status
	}{
		"answered": {func(w *world) {
			w.client(callLine(5, "put", "a", answer))
			w.client(callLine(6, "put", "a", answer))
			w.respond(w.wantServer(`{"to":"a"}`+answer), resultDone)
		}, StatusSucceeded},
		"unauthorized": {func(w *world) { w.set(func() { w.authorityErr = errors.New("closed") }) }, StatusUnanswered},
		"late":         {func(w *world) { w.pass(10 * time.Minute) }, StatusUnanswered},
		"unreachable": {func(w *world) {
			w.client(callLine(5, "put", "a", answer))
			w.fromServer <- upstream.Message{Failure: &upstream.Failure{ID: []byte(idOf(w.wantServer(answer))), NotSent: true, Cause: errors.New("refused")}}
		}, StatusUnanswered},
	} {
		inWorld(t, func(w *world) {
			w.Log(name)
			w.call(1, "put", "a")
			w.respond(w.wantServer("put"), `"result":{"resultType":"input_required","requestState":"s"}`)
			w.call(2, "put", "a")
			w.client(callLine(3, "put", "b", answer))
			w.client(strings.Replace(callLine(4, "put", "a", answer), `"to":"a"`, `"to":"b"`, 1))
			w.wantClient("input_required", "Not performed now", "Not performed", "Not performed now")
			w.wantEffect("a", wire.StateDispatched)
			c.next(w)
			w.client(callLine(7, "put", "a", answer))
			w.wantServer()
			w.wantEffect("a", "", c.want)
		})
	}
}

func TestApprovedWriteOutlastsAnOutage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "pay", "a")
		w.set(func() { w.ledgerErr = errors.New("disk on fire") })
		w.approve("a")
		w.call(2, "put", "b")
		w.call(3, "look", "c")
		w.wantClient("disk on fire", "disk on fire")
		w.wantServer("look")
		w.set(func() { w.ledgerErr = nil })
		w.call(4, "pay", "a")
		w.wantServer("pay")
	})
}

func TestRepeatIsNotAnAnswerToAQuestion(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "put", "a")
		w.respond(w.wantServer("put"), `"result":{"resultType":"input_required","inputRequests":{"sure":{}}}`)
		w.call(2, "put", "a")
		w.client(callLine(3, "put", "a", `,"inputResponses":{"sure":{}}`))
		w.wantServer("sure")
	})
}

func TestSessionRemembersStepsThatTheLedgerHasLost(t *testing.T) {
	inWorld(t, func(w *world) {
		for step, response := range map[string]string{"returned a result": resultDone, "unknown": `"error":{}`} {
			w.call(1, "put", step[:1])
			w.respond(w.wantServer("put"), response)
			w.set(func() { clear(w.effects) })
			w.call(2, "put", step[:1])
			w.wantServer()
			w.wantClient(`"id":1`, step)
		}
	})
}

func TestRepeatQuotesTheResult(t *testing.T) {
	inWorld(t, func(w *world) {
		w.call(1, "put", "a")
		w.respond(w.wantServer("put"), `"result":{"content":[{"type":"text","text":"HTTP 422"}]}`)
		w.call(2, "put", "a")
		w.call(3, "pay", "a")
		if text := w.wantClient("HTTP 422", "HTTP 422", "another tool"); strings.Contains(text, "422") {
			w.Errorf("reply = %s, want no result of another call", text)
		}
		w.call(4, "put", "large")
		w.respond(w.wantServer("put"), `"result":{"x":"`+strings.Repeat("x", maxResultBytes-10)+`"}`)
		w.call(5, "put", "a")
		w.wantClient("xxx", `use a new step."}]`)
	})
}

func TestHeldCallReportsProgressWhileItsClientWaits(t *testing.T) {
	for client, hold := range map[clientInfo]time.Duration{
		{"opencode", "1.19.5"}:          DefaultHold,
		{"claude-code", "2.1.358"}:      LongHold,
		{"codex-mcp-client", ""}:        DefaultHold,
		{"codex-mcp-client", "0.99.0"}:  DefaultHold,
		{"codex-mcp-client", "0.140.0"}: DefaultHold,
		{"codex-mcp-client", "0.141.0"}: LongHold,
		{"codex-mcp-client", "1.0.0"}:   LongHold,
	} {
		inWorld(t, func(w *world) {
			w.initialize(client.name, client.version)
			w.client(callLine(1, "pay", "a", `,"_meta":{"progressToken":0}`))
			w.wantClient(`"progressToken":0,"progress":0.000001,"message":"effectd: waiting for approval: link-a"`)
			w.pass(progressInterval)
			w.wantClient("0.000002")
			w.pass(hold - progressInterval - time.Second)
			w.wantClient(slices.Repeat([]string{"notifications/progress"}, int(hold/progressInterval)-2)...)
			w.pass(time.Minute)
			w.set(func() { w.toClient = w.toClient[max(0, len(w.toClient)-1):] })
			w.wantClient("end with this connection")
		})
	}
}
