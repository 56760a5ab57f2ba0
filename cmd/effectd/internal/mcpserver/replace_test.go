package mcpserver

import (
	"context"
	"encoding/json/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

func TestOnlyToolsWithReplacesAdviseIt(t *testing.T) {
	for _, advice := range []wire.Advice{wire.AdviceNewStep, wire.AdviceRetry, wire.AdviceRepeat, wire.AdviceWait} {
		mismatch := func(replaceable bool) Result {
			return newMismatchResult("pay", &wire.Error{Effect: &wire.Effect{EffectID: "E", Advice: advice, Replaceable: replaceable}})
		}
		r, want := mismatch(true), mismatch(false)
		if !strings.Contains(r.Next, `"replaces": "E"`) || strings.Contains(r.Next, "new step") {
			t.Errorf("%s: next = %q, want a replacement instead of a new step", advice, r.Next)
		}
		r.dropReplacement()
		if r.Next != want.Next || r.Earlier.Next != want.Earlier.Next || r.Earlier.Replaceable {
			t.Errorf("%s: next = %q after %+v, want %q", advice, r.Next, r.Earlier, want.Next)
		}
	}
}

// callCharge calls the charge tool on a ledger that has the given operations, and whose other replies come from serve.
func callCharge(t *testing.T, operations []wire.Operation, replaces events.EffectID, serve endpoint.Serve) (text string, isError bool) {
	t.Helper()
	session, ledger := newSessionWithLedger(t)
	ledger.script.Store(new(endpoint.Serve(func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if r.Verb == wire.OperationList {
			return wire.List[wire.Operation]{Items: operations}, nil
		}
		return serve(ctx, r)
	})))
	if _, err := session.ListTools(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	r, err := session.CallTool(t.Context(), &sdk.CallToolParams{Name: "charge", Arguments: object{"step": "pay-anna", "payload": object{}, "replaces": replaces}})
	if err != nil {
		t.Fatal(err)
	}
	return r.Content[0].(*sdk.TextContent).Text, r.IsError
}

// The tools put the replies of the shared client cases into words, and pass every correction on.
func TestSharedCasesAboutCorrections(t *testing.T) {
	t.Parallel()
	var all struct {
		Cases []struct {
			Name   string
			Ask    struct{ Replaces events.EffectID }
			MCPHas string `json:"mcp_has"`
			Ledger []struct {
				Reply  events.Raw
				Refuse *wire.Error
			}
		}
	}
	text, err := os.ReadFile("../../../../events/client/testdata/cases/cases.json")
	if err == nil {
		err = json.Unmarshal(text, &all, json.MatchCaseInsensitiveNames(true))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range all.Cases {
		if c.MCPHas == "" {
			continue
		}
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			text, _ := callCharge(t, []wire.Operation{newStrictOperation("charge", 1)}, c.Ask.Replaces, func(_ context.Context, r endpoint.Request) (any, *wire.Error) {
				if r.Verb != wire.EffectSubmit {
					return nil, wire.NoSuchEffect()
				}
				if request, _ := wire.Decode[wire.SubmitRequest](r.Body); request.Replaces != c.Ask.Replaces {
					t.Errorf("replaces = %q, want %q", request.Replaces, c.Ask.Replaces)
				}
				answer := c.Ledger[min(int(requests.Add(1)), len(c.Ledger))-1]
				return answer.Reply, answer.Refuse
			})
			if !strings.Contains(text, c.MCPHas) {
				t.Errorf("text = %q, want it to contain %q", text, c.MCPHas)
			}
			for _, wrong := range []string{"new step", "different step", "did not send anything"} {
				if strings.Contains(text, wrong) {
					t.Errorf("text = %q, want it without %q", text, wrong)
				}
			}
		})
	}
}

// A correction reaches the ledger even if the newest version fails the profile, but only under a version that
// meets it (invariant T5). The agent names the first attempt, and the second is in flight.
func TestCorrectionIsNotDroppedAfterWeakerVersion(t *testing.T) {
	t.Parallel()
	weak := newStrictOperation("charge", 2)
	weak.Outcomes = false
	for version, want := range map[int64]string{1: "came too late", 2: "The earlier request has not been stopped"} {
		var corrections atomic.Int64
		text, isError := callCharge(t, []wire.Operation{newStrictOperation("charge", 1), weak}, "E1", func(_ context.Context, r endpoint.Request) (any, *wire.Error) {
			if r.Verb != wire.EffectSubmit {
				return wire.Effect{EffectID: "E2", State: wire.StateDispatched, Operation: "charge", Version: version}, nil
			}
			corrections.Add(1)
			if request, _ := wire.Decode[wire.SubmitRequest](r.Body); request.Replaces != "E1" || request.Version != 1 {
				t.Errorf("replaces, version = %q, %d, want E1, 1", request.Replaces, request.Version)
			}
			return nil, &wire.Error{Code: wire.BindingMismatch, Mismatch: &wire.Mismatch{LatestAttempt: "E2", Advice: wire.AdviceDone, Stopped: true}}
		})
		if !strings.Contains(text, want) || isError {
			t.Errorf("version %d: text = %q, isError = %t, want %q and no error", version, text, isError, want)
		}
		if got := corrections.Load() > 0; got != (version == 1) {
			t.Errorf("version %d: submitted = %t, want %t", version, got, !got)
		}
	}
}

func TestMismatchAdvisesCorrectingARequestInFlight(t *testing.T) {
	r := newMismatchResult("pay", &wire.Error{Effect: &wire.Effect{EffectID: "E", State: wire.StateDispatched, Advice: wire.AdviceWait, Fate: wire.FateUnderway}})
	if !strings.Contains(r.Next, `"replaces": "E"`) {
		t.Errorf("next = %q, want a correction to be advised", r.Next)
	}
}

func TestMalformedCorrectionSaysThatNothingIsStopped(t *testing.T) {
	session, _ := newSessionWithLedger(t)
	r, err := session.CallTool(t.Context(), &sdk.CallToolParams{Name: "charge", Arguments: object{"step": "a", "payload": object{}, "replaces": "E", "note": 1}})
	if err != nil {
		t.Fatal(err)
	}
	if text := r.Content[0].(*sdk.TextContent).Text; !strings.Contains(text, "has not been stopped") {
		t.Errorf("text = %q, want a warning that the earlier request stands", text)
	}
}
