package e2e

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A sharedCase is one of the conformance cases that the client libraries also run. The README next
// to cases.json links to the format. The runners check that the text gives the expected advice and
// no other.
type sharedCase struct {
	Name        string     `json:"name"`
	Ask         events.Raw `json:"ask"`
	WithinMS    int64      `json:"within_ms"`
	NobodyForMS int64      `json:"nobody_for_ms"`
	Ledger      []struct {
		Reply  events.Raw `json:"reply"`
		Refuse events.Raw `json:"refuse"`
		Status int        `json:"status"`
	} `json:"ledger"`
	Result struct {
		Kind         string         `json:"kind"`
		Outcome      events.Outcome `json:"outcome"`
		Code         wire.Code      `json:"code"`
		Advice       wire.Advice    `json:"advice"`
		Charged      events.Amounts `json:"charged"`
		Contradicted int            `json:"contradicted"`
		Corrections  int            `json:"corrections"`
		NextHas      string         `json:"next_has"`
	} `json:"result"`
}

const sharedCasePayload = `{"to":"anna","cents":250000}`

// loadSharedCases returns the cases that have one reply to the default request. The others test how
// a client library encodes and resends requests.
func loadSharedCases(t *testing.T) (cases []sharedCase) {
	t.Helper()
	var all struct {
		Cases []sharedCase `json:"cases"`
	}
	text, err := os.ReadFile(repoDir + "/events/client/testdata/cases/cases.json")
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range all.Cases {
		if len(c.Ledger) == 1 && c.Ask == nil && c.WithinMS == 0 && c.NobodyForMS == 0 {
			cases = append(cases, c)
		}
	}
	if len(cases) < 50 {
		t.Fatalf("%d cases, want at least 50", len(cases))
	}
	return cases
}

// startScriptedAPI serves an HTTP API that gives the reply of cases[n] for the step named n. It
// returns an invocation that uses this API.
func startScriptedAPI(t *testing.T, cases []sharedCase) invocation {
	t.Helper()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		var request struct {
			Step int `json:"causal_id,string"`
		}
		switch wire.Verb(strings.TrimPrefix(r.URL.Path, wire.HTTPPrefix)) {
		case wire.OperationList:
			fmt.Fprint(w, `{"items": [{"name": "pay", "version": 1, "input": {"type": "object"}}]}`)
		case wire.EffectSubmit, wire.EffectGet:
			if err := json.UnmarshalRead(r.Body, &request); err != nil {
				t.Errorf("decode request: %v", err)
			}
			script := cases[request.Step].Ledger[0]
			if script.Refuse == nil {
				w.Write(script.Reply)
				return
			}
			var refusal wire.Error
			if err := json.Unmarshal(script.Refuse, &refusal); err != nil {
				t.Errorf("decode refusal: %v", err)
			}
			w.Header().Set(wire.HTTPHeaderError, string(refusal.Code))
			w.WriteHeader(script.Status)
			fmt.Fprintf(w, `{"error": %s}`, script.Refuse)
		default:
			fmt.Fprint(w, "{}")
		}
	}))
	t.Cleanup(api.Close)
	return invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_URL": api.URL, "EFFECTD_TOKEN": "effectd.main.agent." + strings.Repeat("a", 43)}}
}

// An adviceWording is the text by which one interface gives each advice.
type adviceWording map[wire.Advice]string

var newStepPattern = regexp.MustCompile(`new (--)?step`)

// check verifies that text gives the case's advice, suggests a retry or a new step only if that is
// the advice, and shows what changed after the settlement.
func (w adviceWording) check(t *testing.T, c sharedCase, text string) {
	t.Helper()
	want := c.Result
	wanted := []string{w[want.Advice]}
	for _, amount := range want.Charged {
		wanted = append(wanted, fmt.Sprint(amount))
	}
	if want.Contradicted > 0 {
		wanted = append(wanted, "contradict")
	}
	if want.Corrections > 0 {
		wanted = append(wanted, "corrected")
	}
	if strings.HasPrefix(want.NextHas, "stored") {
		wanted = append(wanted, want.NextHas)
	}
	for _, part := range wanted {
		if !strings.Contains(text, part) {
			t.Errorf("text = %q, want it to contain %q", text, part)
		}
	}
	if newStepPattern.MatchString(text) && want.Advice != wire.AdviceNewStep && want.Advice != wire.AdviceCheckFirst {
		t.Errorf("text = %q, want no suggestion of a new step", text)
	}
	if strings.Contains(text, w[wire.AdviceRetry]) && want.Advice != wire.AdviceRetry {
		t.Errorf("text = %q, want no suggestion of a retry", text)
	}
}

func TestConformanceCasesOnCommandLine(t *testing.T) {
	t.Parallel()
	cases := loadSharedCases(t)
	command := startScriptedAPI(t, cases)
	wording := adviceWording{
		wire.AdviceCheckFirst: "check what happened first", wire.AdviceAskOperator: "may have happened", wire.AdviceAccepted: "can still fail",
		wire.AdviceDone: "succeeded", wire.AdviceWait: "needs approval", wire.AdviceRepeat: "raise the budget", wire.AdviceRetry: "--retry",
		wire.AdviceStop: "do not try another way", wire.AdviceNewStep: "new --step",
	}
	for n, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			r := command.run(t, "submit", "-t", "march", "-o", "pay", "--run-id", "r", "--step", fmt.Sprint(n), "--wait", "none", sharedCasePayload)
			wording.check(t, c, r.out+r.err)
			if c.Ledger[0].Refuse != nil {
				r.wantStderr(t, string(c.Result.Code))
			}
			if strings.Contains(string(c.Ledger[0].Reply), "contradictions_open") {
				r.wantStderr(t, "effectd correct", "effectd acknowledge")
			}
		})
	}
}

func TestConformanceCasesOnMCP(t *testing.T) {
	t.Parallel()
	cases := loadSharedCases(t)
	stdin, requests := io.Pipe()
	responses, stdout := io.Pipe()
	startScriptedAPI(t, cases).startInBackground(t, stdin, stdout, "mcp", "--task", "march", "--profile", "ordinary")
	agent := connectAgentOverTransport(t, &sdk.IOTransport{Reader: responses, Writer: requests})
	wording := adviceWording{
		wire.AdviceCheckFirst: "check what happened first", wire.AdviceAskOperator: "could happen twice", wire.AdviceAccepted: "can still fail",
		wire.AdviceDone: "Continue with the next step", wire.AdviceWait: "Call effect_status", wire.AdviceRepeat: "again with the same step",
		wire.AdviceRetry: `"retry": true`, wire.AdviceStop: "do not try another way", wire.AdviceNewStep: "new step name",
	}
	for n, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			got, want := agent.call(t, "pay", map[string]any{"step": fmt.Sprint(n), "payload": map[string]any{"to": "anna", "cents": 250000}}), c.Result
			wording.check(t, c, got.text)
			if got.Advice != want.Advice && (want.Advice != "" || want.Code == wire.BindingMismatch) {
				t.Errorf("advice = %q, want %q", got.Advice, want.Advice)
			}
			if want.Outcome != "" && got.Outcome != want.Outcome || want.Code != "" && got.Code != want.Code {
				t.Errorf("outcome, code = %q, %q, want %q, %q", got.Outcome, got.Code, want.Outcome, want.Code)
			}
			if want.Charged != nil && !maps.Equal(got.Charged, want.Charged) {
				t.Errorf("charged = %v, want %v", got.Charged, want.Charged)
			}
			if len(got.Contradicted) != want.Contradicted || len(got.Corrections) != want.Corrections {
				t.Errorf("contradictions, corrections = %d, %d, want %d, %d", len(got.Contradicted), len(got.Corrections), want.Contradicted, want.Corrections)
			}
			if got.isError && got.Advice == wire.AdviceAskOperator {
				t.Error("an action that may have happened is a tool error, want a plain result")
			}
		})
	}
}
