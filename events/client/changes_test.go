package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestChangesRetriesWithLastCursor(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		script := []string{`{"items":[],"cursor":"b"}`, `{"error":{"code":"ledger_unavailable"}}`, "", `{"error":{"code":"quota_exceeded"}}`,
			`{"items":[{"effect_id":"E"}],"cursor":"c"}`, `{"items":[],"cursor":"d","incomplete":true}`,
			`{"items":[],"denied":[],"cursor":"e"}`, `{"items":[],"denied":[{"causal_id":"s"}],"cursor":"f"}`,
			`{"items":[],"denied":[],"cursor":"g","denied_incomplete":true}`, `{"error":{"code":"forbidden"}}`}
		var sent, yielded []string
		c := newFakeClient(time.Minute, func(m *nats.Msg) []*nats.Msg {
			var r wire.ChangesRequest
			if err := json.Unmarshal(m.Data, &r); err != nil {
				t.Error(err)
			}
			sent = append(sent, r.After)
			if script[len(sent)-1] == "" {
				return nil // the reply is lost
			}
			return newReplyMessages(script[len(sent)-1])
		})
		for page, err := range c.Changes(t.Context(), "a") {
			var refusal *wire.Error
			if errors.As(err, &refusal) {
				page.Cursor = string(refusal.Code)
			}
			yielded = append(yielded, page.Cursor)
		}
		if want := strings.Fields("a b b b b c d e f g"); !slices.Equal(sent, want) {
			t.Errorf("sent the cursors %q, want %q", sent, want)
		}
		if want := strings.Fields("c d f g forbidden"); !slices.Equal(yielded, want) {
			t.Errorf("yielded %q, want %q", yielded, want)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var last error
		for _, last = range newFakeClient(time.Hour, nil).Changes(ctx, "") {
		}
		if !errors.Is(last, context.DeadlineExceeded) {
			t.Errorf("ended with %v, want the context's error", last)
		}
	})
}

// A queued request may still take effect, so Wait never reports it as refused.
func TestWaitContinuesWhileRequestIsQueued(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		deniedAt := time.Now().Add(time.Minute)
		c := newFakeClient(0, func(*nats.Msg) []*nats.Msg {
			if time.Now().Before(deniedAt) {
				return newReplyMessages(`{"error":{"code":"unknown_effect","request":{"state":"queued"}}}`)
			}
			return newReplyMessages(`{"error":{"code":"unknown_effect","request":{"state":"denied","code":"run_finished"}}}`)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if result, err := c.Wait(ctx, "r", "s"); err != nil || result.String() != "underway: queued" {
			t.Errorf("at the timeout: %v, %v, want underway", result, err)
		}
		result, err := c.Wait(t.Context(), "r", "s")
		if r, _ := result.(Refused); err != nil || r.Code != wire.UnknownEffect || r.Request.Code != wire.RunFinished || r.Again {
			t.Errorf("after the denial: %+v, %v, want a refusal that uses up the run", result, err)
		}
	})
}

// The effect of an earlier request is never the result of a request that is queued or was denied.
func TestEarlierEffectIsNotTheResultOfAQueuedRequest(t *testing.T) {
	for code, again := range map[wire.Code]bool{wire.BindingMismatch: false, wire.TaskClosed: true} {
		tiertest.Bubble(t, func(t *testing.T) {
			deniedAt := time.Now().Add(time.Minute)
			c := newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
				if strings.Contains(string(m.Data), "effect_id") {
					return newReplyMessages(`{"effect_id":"2","state":"settled","advice":"done"}`)
				}
				request := `{"state":"denied","code":"` + string(code) + `"}`
				if time.Now().Before(deniedAt) {
					request = `{"state":"queued"}`
				}
				return newReplyMessages(`{"effect_id":"1","state":"settled","advice":"done","latest_attempt":"2","request":` + request + `}`)
			})
			if result, err := c.Step(t.Context(), "r", "s"); err != nil || result.String() != "underway: queued" {
				t.Errorf("step = %v, %v, want underway", result, err)
			}
			result, err := c.Wait(t.Context(), "r", "s")
			if r, _ := result.(Refused); err != nil || r.Code != code || r.Again != again || r.Advice != "" || r.Request == nil || r.Effect == nil {
				t.Errorf("wait = %#v, %v, want %s with the effect and without its advice", result, err, code)
			}
		})
	}
}

func TestDenialNeverInvitesNewStep(t *testing.T) {
	denial := &wire.RequestStatus{State: wire.RequestDenied, Code: wire.TaskClosed}
	if r := newRefusedResult(denial.Refusal()); !r.Again || !strings.Contains(r.Next, "Never use a new step") {
		t.Errorf("result = %#v, want the advice to keep the step", r)
	}
	denial.Advice = wire.AdviceAskOperator
	if r := newRefusedResult(denial.Refusal()); r.Again || r.Advice != wire.AdviceAskOperator || r.Next != r.Advice.Meaning() {
		t.Errorf("result = %#v, want the advice to ask an operator", r)
	}
}
