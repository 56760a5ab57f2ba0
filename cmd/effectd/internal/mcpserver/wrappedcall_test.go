package mcpserver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

func TestExchangeRestartsTheNodeOnce(t *testing.T) {
	unanswered := fmt.Errorf("%w: reset", client.ErrNoAnswer)
	for _, c := range []struct {
		replies []error
		want    error
	}{
		{[]error{nil}, nil},
		{[]error{client.ErrDenied}, client.ErrDenied},
		{[]error{unanswered, nil}, nil},
		{[]error{client.ErrUnreachable, unanswered}, unanswered},
		{[]error{unanswered, client.ErrUnreachable}, unanswered},
	} {
		starts, sends := 0, 0
		s := &Server{beforeRequest: func(context.Context) error { starts++; return nil }}
		_, err := s.exchange(t.Context(), func(context.Context) (client.Result, error) { sends++; return nil, c.replies[sends-1] })
		if !errors.Is(err, c.want) || sends != len(c.replies) || starts != sends-1 {
			t.Errorf("%v: error = %v after %d sends and %d starts, want %v, and a start before the second send", c.replies, err, sends, starts, c.want)
		}
	}
}

// A wrapped read returns its result although single replies take longer than [AnswerWithin].
func TestWrappedCallWaitsForSlowLedger(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	url := startNATS(t)
	ledger, s := startFakeLedger(t, url), newTestServer(t, url)
	s.versions[operationVersion{"look", 1}] = wire.Operation{Adapter: "mcp", ReadOnly: true, ReturnResponse: true}
	var wasSlow atomic.Bool
	ledger.script.Store(new(endpoint.Serve(func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		x := wire.Effect{EffectID: "E", Operation: "look", Version: 1, State: wire.StateDispatched}
		if r.Verb == wire.EffectSubmit {
			return x, nil
		}
		if !wasSlow.Swap(true) || r.Verb == wire.EffectResponse {
			wait.For(ctx, AnswerWithin+time.Second)
		}
		if r.Verb == wire.EffectResponse {
			return wire.Response{Body: `{"content":[{"type":"text","text":"seen"}]}`}, nil
		}
		x.State, x.Outcome = wire.StateSettled, events.OutcomeSucceeded
		return x, nil
	})))
	if r := s.submitWrapped(t.Context(), "look", &toolArgs{Step: "a", Payload: events.Raw("{}")}); r.Response != "seen" {
		t.Errorf("result = %s %s, want the tool's text", r.summary, r.responseNote)
	}
}

// A reused step is an error, unless the earlier call is open or must not be repeated.
func TestReusedStepIsErrorIfAnotherStepIsAllowed(t *testing.T) {
	for advice, want := range map[wire.Advice]bool{wire.AdviceDone: true, wire.AdviceNewStep: true, wire.AdviceCheckFirst: true,
		wire.AdviceAskOperator: false, wire.AdviceWait: false, wire.AdviceStop: false} {
		r, err := (&Server{}).newWriteResult(newMismatchResult("a", &wire.Error{Code: wire.BindingMismatch, Effect: &wire.Effect{Advice: advice}}))
		if err != nil || r.IsError != want {
			t.Errorf("%s: isError, error = %t, %v, want %t", advice, r.IsError, err, want)
		}
	}
}

func TestUnusableReadIsNotCalledTooLarge(t *testing.T) {
	r, _ := (&Server{}).newReadResult(Result{EffectID: "e", Outcome: events.OutcomeSucceeded, content: []sdk.Content{&sdk.TextContent{}}})
	if text := r.Content[0].(*sdk.TextContent).Text; !strings.HasSuffix(text, "is not a tool result.") {
		t.Errorf("text = %q, want only the cause", text)
	}
}

func TestScrubbedDataIsReplacedByANotice(t *testing.T) {
	for block, isWithheld := range map[string]bool{
		`{"type":"image","mimeType":"image/png","data":"AAAA[secret KEY]AAAA"}`: true,
		`{"type":"audio","mimeType":"audio/wav","data":"[secret]"}`:             true,
		`{"type":"resource","resource":{"uri":"a:b","blob":"AA[secret KEY]"}}`:  true,
		`{"type":"resource","resource":{"uri":"a:[secret KEY]","blob":"AAAA"}}`: false,
		`{"type":"text","text":"[secret KEY]"}`:                                 false,
	} {
		kept := &wire.Response{Body: `{"content":[` + block + `,{"type":"image","mimeType":"image/png","data":"AAAA"}]}`}
		got := decodeUpstreamResult(kept).Content
		if strings.Contains(string(got[0]), "not passed on") != isWithheld || !isWithheld && string(got[0]) != block || len(extractToolContent(kept.Body)) != 2 {
			t.Errorf("%s: content = %s, want two valid blocks, and a notice as the first: %t", block, got, isWithheld)
		}
	}
}

func TestWriteOfAPlaceholderIsRefused(t *testing.T) {
	for text, want := range map[string]bool{
		`a [secret WRAP_WIKI__SPACE] b`: true, `\u005bsecret WRAP_A__B]`: true, `\\[secret WRAP\\_A\\_\\_B\\]`: true, `%5Bsecret%20WRAP_A__B%5D`: true,
		`[secret plan]`: false, `the secret WRAP_A__B`: false,
	} {
		arguments, o := []byte(`{"step":"a","edits":[{"text":"`+text+`"}]}`), catalogEntry{stepArgument: "step"}
		if _, err := parseWrappedArguments(arguments, o); (err != nil) != want {
			t.Errorf("a write of %s: error = %v, want a refusal: %t", text, err, want)
		}
		o.ReadOnly = true
		if _, err := parseWrappedArguments(arguments, o); err != nil {
			t.Errorf("a read of %s: error = %v, want none", text, err)
		}
	}
}

func TestStructuredContentShowsAnUnknownOutcome(t *testing.T) {
	for _, structured := range []string{`{"n":17}`, `[17]`, `{"effectd":17}`} {
		r := describeEffect(&wire.Effect{EffectID: "E", State: wire.StateUnknown, Advice: wire.AdviceAskOperator})
		r.toolResult = &upstreamResult{Structured: []byte(structured), IsError: true}
		out, _ := (&Server{}).newWriteResult(r)
		if got := fmt.Sprint(out.StructuredContent); !strings.Contains(got, "outcome is unknown") || !strings.Contains(got, "17") {
			t.Errorf("structured content = %s, want the server's %s and the outcome", got, structured)
		}
	}
}

func TestUnansweredReadNamesTheRestart(t *testing.T) {
	for state, want := range map[wire.State]bool{wire.StateAdmitted: true, wire.StateDispatched: true, wire.StateSettled: true, wire.StatePrepared: false} {
		r, _ := (&Server{}).newReadResult(Result{EffectID: "e", State: state})
		if text := r.Content[0].(*sdk.TextContent).Text; strings.Contains(text, "effectd stop") != want {
			t.Errorf("text of a read that is %s = %q, want effectd stop in it: %t", state, text, want)
		}
	}
}
