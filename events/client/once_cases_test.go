package client

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

//go:embed testdata/cases/once.json
var onceCases []byte

// A onceCase is a case of once.json, which the libraries of all languages share.
//
// Each case makes one call with the top-level `call`, for a function that returns a string. The
// client must send exactly the requests in `ledger`, all with the same `claim` of 64 hexadecimal
// digits. Every `effect.begin` must have the header `Effectd-Process`, with the value `PID@HOST`.
//
// A case has these members:
//
//   - `function`: if absent, the function returns "re_1". With `raises`, `nothing_done` or
//     `declined`, it fails in that way, with the text "boom". With `slow`, it returns "re_1" once
//     the ledger has received a sign of life.
//   - `check`: if absent, there is none. With `found`, it finds "re_0". With `not_found`, it finds
//     nothing, which proves nothing. With `conclusive`, it returns the library's `NotFound`.
//   - `wait_ms`: the call's `wait`. It defaults to the library's.
//
// An element of `ledger` has these:
//
//   - `begin`: expect `effect.begin` with the members of `call` and these. A request may keep an
//     earlier `replaces`.
//   - `finish`: expect `effect.finish` with exactly these members, and `claim` unless `found` or
//     `not_found_at` is set. Its `error` must contain the given text. The outcome `running` is a
//     sign of life. Answer further signs in the same way, and do not count them.
//   - `reply`, `refuse`, `always`: as in cases.json, which casetest.Case describes.
//     Further requests under `always` are not compared.
//   - `lose`: close the connection without a reply.
//
// The `result` has these:
//
//   - `kind`: `value`, `raised` (the function's own error), `already_done`, `in_progress`,
//     `outcome_unknown`, `mismatch`, `needs_approval`, `refused` or `already_sent` (both
//     `already_done` and `refused`).
//   - `try_later`: whether the error is also a `TryLater`. It is not compared if absent.
//     `in_progress`, `needs_approval` and a node that does not answer always are. A refusal is if
//     its status is 429 or 503, its code is `paused`, or it has `retry_after_ms`.
//   - `value`, `code`, `approval_url`: the returned value, the refusal's code, and the link in the
//     error.
//   - `message_has`: text that the error's message must contain.
//   - `runs`, `checks`: how often the function and `check` were called. Absent means never.
//   - `idempotency_key`: the key that the function saw.
//   - `warns`: whether the call warns. Absent means that it does not.
type onceCase struct {
	Name, Function, Check string
	WaitMS                int64
	Ledger                []struct {
		Begin, Finish map[string]any
		Reply, Refuse events.Raw
		Status        int
		Lose, Always  bool
	}
	Result struct {
		onceCaseResult `json:",inline"`
		TryLater       *bool
	}
}

type onceCaseResult struct {
	Kind, Value, Code, ApprovalURL, IdempotencyKey string
	MessageHas                                     string
	Runs, Checks                                   int
	Warns                                          bool
}

func TestOnceSharedCases(t *testing.T) {
	var table struct {
		Call  map[string]any
		Cases []onceCase
	}
	if err := json.Unmarshal(onceCases, &table, json.MatchCaseInsensitiveNames(true), json.RejectUnknownMembers(true)); err != nil {
		t.Fatal(err)
	}
	for _, c := range table.Cases {
		t.Run(c.Name, func(t *testing.T) { tiertest.Bubble(t, func(t *testing.T) { c.run(t, table.Call) }) })
	}
}

func (c onceCase) run(t *testing.T, call map[string]any) {
	var got onceCaseResult
	var warnings strings.Builder
	hasSign := make(chan struct{})
	options := []OnceOption{WithClient(c.newClient(t, call, hasSign)), WithTask(call["task_id"].(string)), WithLogger(slog.New(slog.NewTextHandler(&warnings, nil)))}
	if c.WaitMS > 0 {
		options = append(options, WithWait(time.Duration(c.WaitMS)*time.Millisecond))
	}
	if c.Check != "" {
		options = append(options, WithCheck(func(context.Context) (string, bool, error) {
			got.Checks++
			if c.Check == "conclusive" {
				return "", false, fmt.Errorf("look up the refund: %w", ErrNotFound)
			}
			return "re_0", c.Check == "found", nil
		}))
	}
	raised := map[string]error{"raises": errors.New("boom"), "nothing_done": fmt.Errorf("boom: %w", ErrNothingDone), "declined": fmt.Errorf("boom: %w", ErrDeclined)}[c.Function]
	value, err := Once(t.Context(), call["operation"].(string), call["key"].(string), call["payload"], func(ctx context.Context) (string, error) {
		got.Runs++
		if raised != nil {
			return "", raised
		}
		if c.Function == "slow" {
			<-hasSign
		}
		got.IdempotencyKey = IdempotencyKey(ctx)
		return "re_1", nil
	}, options...)

	got.Value, got.Warns = value, warnings.Len() > 0
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		got.Kind = "refused"
		if c.Result.Code != "" {
			got.Code = string(refusal.Code)
		}
	}
	for kind, target := range map[string]error{"value": nil, "raised": cmp.Or(raised, errors.ErrUnsupported), "already_done": ErrAlreadyDone,
		"in_progress": ErrInProgress, "outcome_unknown": ErrOutcomeUnknown, "mismatch": ErrMismatch, "needs_approval": ErrNeedsApproval} {
		if errors.Is(err, target) {
			got.Kind = kind
		}
	}
	if errors.Is(err, ErrAlreadyDone) && errors.As(err, new(*wire.Error)) {
		got.Kind = "already_sent"
	}
	if want := c.Result.TryLater; want != nil && errors.Is(err, ErrTryLater) != *want {
		t.Errorf("%v matches ErrTryLater: %v, want %v", err, !*want, *want)
	}
	if strings.Contains(fmt.Sprint(err), c.Result.ApprovalURL) {
		got.ApprovalURL = c.Result.ApprovalURL
	}
	if strings.Contains(fmt.Sprint(err), c.Result.MessageHas) {
		got.MessageHas = c.Result.MessageHas
	}
	if want := c.Result.onceCaseResult; got != want {
		t.Errorf("result = %+v (%v), want %+v", got, err, want)
	}
}

// newClient returns a client whose ledger expects the case's requests, and gives its replies.
func (c onceCase) newClient(t *testing.T, call map[string]any, hasSign chan<- struct{}) *Client {
	requests, claim := 0, ""
	t.Cleanup(func() {
		if requests < len(c.Ledger) {
			t.Errorf("requests = %d, want %d", requests, len(c.Ledger))
		}
	})
	return newFakeClient(0, func(m *nats.Msg) []*nats.Msg {
		step := c.Ledger[min(requests, len(c.Ledger)-1)]
		requests++
		if requests > len(c.Ledger) && !step.Always {
			t.Fatalf("request %d = %s, want none", requests, m.Data)
		}
		var got map[string]any
		if err := json.Unmarshal(m.Data, &got); err != nil {
			t.Fatal(err)
		}
		verb, want := wire.EffectFinish, maps.Clone(step.Finish)
		if step.Begin != nil {
			verb, want = wire.EffectBegin, maps.Clone(call)
			maps.Copy(want, step.Begin)
			if got := m.Header.Get(wire.HeaderProcess); !strings.HasPrefix(got, fmt.Sprint(os.Getpid(), "@")) {
				t.Errorf("process = %q, want PID@HOST", got)
			}
		}
		claim = cmp.Or(claim, fmt.Sprint(got["claim"]))
		if want["found"] == nil && want["not_found_at"] == nil {
			want["claim"] = claim
		}
		if text, ok := want["error"].(string); ok && strings.Contains(fmt.Sprint(got["error"]), text) {
			got["error"] = text
		}
		if !strings.HasSuffix(m.Subject, string(verb)) || !reflect.DeepEqual(got, want) || !events.ValidDigest(claim) {
			t.Errorf("request %d = %s %v, want %s %v", requests, m.Subject, got, verb, want)
		}
		if want["outcome"] == "running" {
			close(hasSign)
		}
		switch {
		case step.Lose:
			return nil
		case step.Refuse != nil:
			return newReplyMessages(`{"error":` + string(step.Refuse) + `}`)
		}
		return newReplyMessages(string(step.Reply))
	})
}
