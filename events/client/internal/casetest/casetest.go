// Package casetest runs the Go client through the conformance cases that all client libraries share,
// over a transport that the test provides.
package casetest

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// caseArgs contains the arguments with which a conformance test case calls the client.
type caseArgs struct {
	Task, Run, Step, Operation string
	Payload                    events.Raw
	Version                    int64
	MaxCost                    map[string]int64 `json:"max_cost"`
	Require                    []string
	Precondition               events.Raw
	Subject                    string
	ExpiresAt                  time.Time `json:"expires_at"`
	Service, Session, Process  string
	HostBinding                string `json:"host_binding"`
	Replaces                   events.EffectID
}

func (a *caseArgs) toRequest() client.Request {
	r := client.Request{Task: a.Task, Run: a.Run, Step: a.Step, Operation: a.Operation, Payload: a.Payload, Version: a.Version, MaxCost: a.MaxCost, Require: a.Require,
		Subject: a.Subject, ExpiresAt: a.ExpiresAt, Service: a.Service, Session: a.Session, Process: a.Process, HostBinding: a.HostBinding, Replaces: a.Replaces}
	if a.Precondition != nil {
		r.Precondition = a.Precondition
	}
	return r
}

// A Case is one of the conformance test cases in cases.json. Its comments define that file for the
// runners in all languages. A member without a tag has its field's name in lower case.
type Case struct {
	Name string
	// Ask has the arguments that are passed to the client. It defaults to the top-level `ask`.
	Ask *caseArgs
	// Request is the body of every request of the case, as JSON. It defaults to the top-level
	// `request`. The client adds `wait` and `timeout_ms`: `wait` is `terminal`, and `timeout_ms` is
	// a positive integer less than the caller's remaining time.
	Request events.Raw
	// WithinMS is the caller's timeout. It defaults to 10,000.
	WithinMS int64 `json:"within_ms"`
	// NobodyForMS is the delay before the ledger subscribes. Until then, NATS replies "no
	// responders".
	NobodyForMS int64 `json:"nobody_for_ms"`
	// Ledger has the replies. The client must send exactly one request for each element.
	Ledger []struct {
		// Reply is the body with which the ledger replies.
		Reply events.Raw
		// Refuse makes the ledger reply with the body {"error": Refuse}, and with the headers
		// Nats-Service-Error-Code (Status) and Nats-Service-Error (the error's `code`).
		Refuse events.Raw
		Status int
		// Silence means that the ledger does not reply.
		Silence bool
		// Times repeats Reply: the request gets that many copies of it.
		Times int
		// Always makes the last element apply to zero or more requests, instead of exactly one.
		Always bool
	}
	// Result is the expected result. Absent members are not compared.
	//
	//   - `kind`: `settled`, `unknown`, `waiting`, `refused` or `underway`
	//   - `outcome`, `means`, `provider_ref`, `cost`: the fields of a settled effect
	//   - `advice`: the advice (docs/guides/requests.md) that the result exposes; `null` if it must
	//     have none
	//   - `fate`: the step's fate that the result exposes; `null` if it must have none
	//   - `charged`: the cost that is charged now
	//   - `contradicted`, `corrections`: the number of contradictions and corrections that the
	//     result shows
	//   - `reason`: the reason of a settled or unknown effect
	//   - `until`: when an effect that awaits approval expires
	//   - `code`, `field`: the fields of a refusal
	//   - `again`: whether the same IDs may be used again: for the same request later, or for a
	//     corrected one
	//   - `next_has`: text that the advice in words must contain
	//   - `error`: the client returns or throws an error: `unreachable` (no node decided the
	//     request), `no_answer` (it may have been done; retry with the same ids) or `invalid`
	//     (nothing was sent; `field` identifies the invalid value)
	//   - `error_has`: text that the error's message must contain
	Result map[string]any
	// MCPHas is text that an MCP tool's result must contain. Only the MCP server's runner, in
	// cmd/effectd/internal/mcpserver/replace_test.go, reads it.
	MCPHas string `json:"mcp_has"`
}

// Load reads the cases from a file, and fills in their defaults.
func Load(t *testing.T, file string) []Case {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var list struct {
		Ask     caseArgs
		Request events.Raw
		Cases   []Case
	}
	if err := json.Unmarshal(text, &list, json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true)); err != nil {
		t.Fatal(err)
	}
	if len(list.Cases) < 20 {
		t.Fatalf("%d cases", len(list.Cases))
	}
	for i := range list.Cases {
		c := &list.Cases[i]
		if c.Ask == nil {
			c.Ask = &list.Ask
		}
		if c.Request == nil {
			c.Request = list.Request
		}
		if c.WithinMS == 0 {
			c.WithinMS = 10_000
		}
	}
	return list.Cases
}

// A Ledger is a fake ledger that sends the replies specified by a test case.
type Ledger struct {
	t        *testing.T
	of       *Case
	mu       sync.Mutex
	requests int
}

// NewLedger returns the ledger for one run of a case.
func NewLedger(t *testing.T, c Case) *Ledger { return &Ledger{t: t, of: &c} }

// Run runs the case, and checks the result and the number of requests.
func (s *Ledger) Run(program *client.Client) {
	t, c := s.t, s.of
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(c.WithinMS)*time.Millisecond)
	defer cancel()
	got, err := program.Do(ctx, c.Ask.toRequest())
	if diff := cmp.Diff(c.Result, summarizeResult(got, err, c.Result)); diff != "" {
		t.Errorf("result (-want +got):\n%s\n%v, %v", diff, got, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(c.Ledger)
	isOpenEnded := n > 0 && c.Ledger[n-1].Always && s.requests >= n-1
	if s.requests != n && !isOpenEnded {
		t.Errorf("%d requests, want %d", s.requests, n)
	}
}

// HandleRequest checks a request, and returns the replies to it.
func (s *Ledger) HandleRequest(m *nats.Msg) []*nats.Msg {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	s.checkRequestBody(m.Data)
	n := min(s.requests, len(s.of.Ledger))
	repeatsLast := n > 0 && s.of.Ledger[n-1].Always
	if s.requests > n && !repeatsLast {
		return nil // Run fails the test if there are extra requests
	}
	switch a := s.of.Ledger[n-1]; {
	case a.Silence:
		return nil
	case a.Refuse != nil:
		var e wire.Error
		if err := json.Unmarshal(a.Refuse, &e); err != nil {
			s.t.Error(err)
		}
		reply := nats.NewMsg(m.Reply)
		reply.Header.Set(wire.HeaderErrorCode, strconv.Itoa(a.Status))
		reply.Header.Set(wire.HeaderError, string(e.Code))
		reply.Data = []byte(`{"error":` + string(a.Refuse) + `}`)
		return []*nats.Msg{reply}
	default:
		return slices.Repeat([]*nats.Msg{{Data: a.Reply}}, max(1, a.Times))
	}
}

// checkRequestBody verifies that the request body is the one that the test case expects. The `wait`
// and `timeout_ms` fields are excluded from the comparison.
func (s *Ledger) checkRequestBody(body []byte) {
	var members map[string]events.Raw
	if err := json.Unmarshal(body, &members); err != nil {
		s.t.Error(err)
		return
	}
	var ms int64
	if err := json.Unmarshal(members["timeout_ms"], &ms); err != nil || ms < 1 || ms >= s.of.WithinMS || string(members["wait"]) != `"terminal"` {
		s.t.Errorf("wait %s, timeout_ms %s", members["wait"], members["timeout_ms"])
	}
	delete(members, "wait")
	delete(members, "timeout_ms")
	want, err := events.Canonicalize(s.of.Request)
	if got := events.CanonicalOf(members); err != nil || !bytes.Equal(got, want) {
		s.t.Errorf("request %s\nwant    %s", got, want)
	}
}

// summarizeResult converts a result to the format used in cases.json. It includes only the fields
// that the test case checks.
func summarizeResult(r client.Result, err error, asked map[string]any) map[string]any {
	all := map[string]any{}
	var refusal *wire.Error
	switch {
	case errors.Is(err, client.ErrInvalid) && errors.As(err, &refusal):
		all["error"], all["field"] = "invalid", refusal.Field
	case errors.Is(err, client.ErrNoAnswer):
		all["error"] = "no_answer"
	case errors.Is(err, client.ErrUnreachable):
		all["error"] = "unreachable"
	case err != nil:
		all["error"] = err.Error()
	}
	if part, ok := asked["error_has"].(string); ok && err != nil && strings.Contains(err.Error(), part) {
		all["error_has"] = part
	}
	var fate wire.Fate
	switch r := r.(type) {
	case client.Settled:
		all = map[string]any{"kind": "settled", "outcome": string(r.Outcome), "means": string(r.Means), "provider_ref": r.ProviderRef, "cost": amountsAsJSON(r.Cost), "reason": string(r.Reason),
			"charged": amountsAsJSON(r.Charged), "contradicted": float64(len(r.Contradicted)), "corrections": float64(len(r.Corrections))}
	case client.Unknown:
		all = map[string]any{"kind": "unknown", "reason": string(r.Unknown.Reason)}
	case client.Waiting:
		all = map[string]any{"kind": "waiting", "until": r.Until.Format(time.RFC3339)}
	case client.Refused:
		all = map[string]any{"kind": "refused", "code": string(r.Code), "field": r.Field, "again": r.Again, "next_has": r.Next, "advice": nil}
		fate = r.Fate
		if r.Advice != "" {
			all["advice"] = string(r.Advice)
		}
	case client.Underway:
		all = map[string]any{"kind": "underway"}
	}
	if r != nil && r.Snapshot() != nil {
		all["effect_id"] = string(r.Snapshot().EffectID)
		if all["kind"] != "refused" {
			all["advice"], all["next_has"] = string(r.Snapshot().Advice), r.Snapshot().Next()
			fate = r.Snapshot().Fate
		}
	}
	all["fate"] = nil
	if fate != "" {
		all["fate"] = string(fate)
	}
	next, _ := all["next_has"].(string)
	if part, ok := asked["next_has"].(string); ok && strings.Contains(next, part) {
		all["next_has"] = part
	}
	for name := range all {
		if _, wanted := asked[name]; !wanted && name != "kind" && name != "error" {
			delete(all, name)
		}
	}
	return all
}

func amountsAsJSON(a events.Amounts) map[string]any {
	out := map[string]any{}
	for unit, n := range a {
		out[string(unit)] = float64(n)
	}
	return out
}
