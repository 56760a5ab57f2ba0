package client

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

//go:embed testdata/cases/cases.json
var casesFile []byte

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

func (a *caseArgs) toRequest() Request {
	r := Request{Task: a.Task, Run: a.Run, Step: a.Step, Operation: a.Operation, Payload: a.Payload, Version: a.Version, MaxCost: a.MaxCost, Require: a.Require,
		Subject: a.Subject, ExpiresAt: a.ExpiresAt, Service: a.Service, Session: a.Session, Process: a.Process, HostBinding: a.HostBinding, Replaces: a.Replaces}
	if a.Precondition != nil {
		r.Precondition = a.Precondition
	}
	return r
}

// A clientCase is one of the conformance test cases in cases.json.
type clientCase struct {
	Name        string
	Ask         *caseArgs
	Request     events.Raw
	WithinMS    int64 `json:"within_ms"`
	NobodyForMS int64 `json:"nobody_for_ms"`
	Ledger      []struct {
		Reply   events.Raw
		Refuse  events.Raw
		Status  int
		Silence bool
		Times   int
		Always  bool
	}
	Result map[string]any
	MCPHas string `json:"mcp_has"`
}

// TestConformanceCases runs the conformance cases that all of the client libraries share. It uses a
// fake clock.
func TestConformanceCases(t *testing.T) {
	for _, c := range loadClientCases(t) {
		t.Run(c.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &scriptedLedger{t: t, of: &c}
				c.run(t, s, newFakeClient(time.Duration(c.NobodyForMS)*time.Millisecond, s.handleRequest))
			})
		})
	}
}

// TestConformanceCasesOnNATS runs the shared client conformance cases against a real NATS server.
func TestConformanceCasesOnNATS(t *testing.T) {
	tiertest.System(t)
	for _, c := range loadClientCases(t) {
		t.Run(c.Name, func(t *testing.T) {
			if c.WithinMS <= 1000 {
				// This case is timing-sensitive: a 250 ms stall would change its result.
				tiertest.Soak(t)
			}
			t.Parallel()
			s := &scriptedLedger{t: t, of: &c}
			c.run(t, s, c.connect(t, s))
		})
	}
}

func TestConformanceCasesCoverEveryAdvice(t *testing.T) {
	for _, advice := range wire.AllAdvice() {
		if !slices.ContainsFunc(loadClientCases(t), func(c clientCase) bool { return c.Result["advice"] == string(advice) }) {
			t.Errorf("no case expects the advice %q, want one", advice)
		}
	}
}

func loadClientCases(t *testing.T) []clientCase {
	var list struct {
		Ask     caseArgs
		Request events.Raw
		Cases   []clientCase
	}
	if err := json.Unmarshal(casesFile, &list, json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true)); err != nil {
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

// connect starts a NATS server and returns a client that is connected to it. The script s replies
// to the client's requests in place of a real ledger.
func (c clientCase) connect(t *testing.T, s *scriptedLedger) *Client {
	url := startPlainNATSServer(t)
	ledger, err := nats.Connect(url, nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ledger.Close)
	program, err := Open(t.Context(), Config{URL: url, User: "agent"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(program.Close)
	listen := func() {
		_, err := ledger.Subscribe("effects.api.main.agent.effect.submit", func(m *nats.Msg) {
			for _, reply := range s.handleRequest(m) {
				_ = m.RespondMsg(reply)
			}
		})
		if err == nil {
			err = ledger.Flush()
		}
		if err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	}
	if c.NobodyForMS == 0 {
		listen()
	} else {
		late := time.AfterFunc(time.Duration(c.NobodyForMS)*time.Millisecond, listen)
		t.Cleanup(func() { late.Stop() })
	}
	return program
}

// run runs the case, and checks the result and the number of requests.
func (c clientCase) run(t *testing.T, s *scriptedLedger, program *Client) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(c.WithinMS)*time.Millisecond)
	defer cancel()
	got, err := program.Do(ctx, c.Ask.toRequest())
	if diff := cmp.Diff(c.Result, summarizeResult(got, err, c.Result)); diff != "" {
		t.Errorf("result (-want +got):\n%s\n%v, %v", diff, got, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(c.Ledger); s.requests != n && (n == 0 || !c.Ledger[n-1].Always || s.requests < n-1) {
		t.Errorf("%d requests, want %d", s.requests, n)
	}
}

// A scriptedLedger is a fake ledger that sends the replies specified by a test case.
type scriptedLedger struct {
	t        *testing.T
	of       *clientCase
	mu       sync.Mutex
	requests int
}

func (s *scriptedLedger) handleRequest(m *nats.Msg) []*nats.Msg {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	s.checkRequestBody(m.Data)
	n := min(s.requests, len(s.of.Ledger))
	if n == 0 || s.requests > n && !s.of.Ledger[n-1].Always {
		return nil // clientCase.run fails the test if there are extra requests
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
func (s *scriptedLedger) checkRequestBody(body []byte) {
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
func summarizeResult(r Result, err error, asked map[string]any) map[string]any {
	all := map[string]any{}
	var refusal *wire.Error
	switch {
	case errors.Is(err, ErrInvalid) && errors.As(err, &refusal):
		all["error"], all["field"] = "invalid", refusal.Field
	case errors.Is(err, ErrNoAnswer):
		all["error"] = "no_answer"
	case errors.Is(err, ErrUnreachable):
		all["error"] = "unreachable"
	case err != nil:
		all["error"] = err.Error()
	}
	if part, ok := asked["error_has"].(string); ok && err != nil && strings.Contains(err.Error(), part) {
		all["error_has"] = part
	}
	var fate wire.Fate
	switch r := r.(type) {
	case Settled:
		all = map[string]any{"kind": "settled", "outcome": string(r.Outcome), "means": string(r.Means), "provider_ref": r.ProviderRef, "cost": amountsAsJSON(r.Cost), "reason": string(r.Reason),
			"charged": amountsAsJSON(r.Charged), "contradicted": float64(len(r.Contradicted)), "corrections": float64(len(r.Corrections))}
	case Unknown:
		all = map[string]any{"kind": "unknown", "reason": string(r.Unknown.Reason)}
	case Waiting:
		all = map[string]any{"kind": "waiting", "until": r.Until.Format(time.RFC3339)}
	case Refused:
		all = map[string]any{"kind": "refused", "code": string(r.Code), "field": r.Field, "again": r.Again, "next_has": r.Next, "advice": nil}
		fate = r.Fate
		if r.Advice != "" {
			all["advice"] = string(r.Advice)
		}
	case Underway:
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

func startPlainNATSServer(t *testing.T) string {
	t.Helper()
	srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(time.Minute) {
		t.Fatal("server not ready")
	}
	return srv.ClientURL()
}
