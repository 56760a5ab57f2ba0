package e2e

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/cmd/effectd/internal/mcpserver"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const agentPolicy = `
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
forbid (principal, action == Action::"commit", resource is Operation) when { context.max_cost has usd_cents && context.max_cost.usd_cents > 500 };
`

// startAgentLedger creates a ledger and a fake payment service, starts a node, and opens a task
// named "bills" with a budget of $20.00.
func startAgentLedger(t *testing.T) (dir string, service *payments.Service) {
	t.Helper()
	return startAgentLedgerUsing(t, serve)
}

func startAgentLedgerUsing(t *testing.T, serve func(*testing.T, string, ...string) *backgroundCmd) (dir string, service *payments.Service) {
	t.Helper()
	dir = newLedgerDir(t)
	service = setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string { return text + agentPolicy })
	node := serve(t, dir)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(node.errs)
		}
	})
	effectd(t, "task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer", "--data", dir).want(t, 0)
	return dir, service
}

// An testAgent is a client of "effectd mcp".
type testAgent struct {
	*sdk.ClientSession
	progress chan string
	changed  chan struct{}
}

func connectAgent(t *testing.T, dir string, args ...string) *testAgent {
	t.Helper()
	stdin, requests := io.Pipe()
	responses, stdout := io.Pipe()
	invocation{}.startInBackground(t, stdin, stdout, append([]string{"mcp", "--data", dir, "--task", "bills"}, args...)...)
	return connectAgentOverTransport(t, &sdk.IOTransport{Reader: responses, Writer: requests})
}

func connectAgentOverTransport(t *testing.T, transport sdk.Transport) *testAgent {
	t.Helper()
	a := &testAgent{progress: make(chan string, 100), changed: make(chan struct{}, 100)}
	c := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, &sdk.ClientOptions{
		ProgressNotificationHandler: func(_ context.Context, r *sdk.ProgressNotificationClientRequest) { a.progress <- r.Params.Message },
		ToolListChangedHandler:      func(context.Context, *sdk.ToolListChangedRequest) { a.changed <- struct{}{} },
		ElicitationHandler: func(context.Context, *sdk.ElicitRequest) (*sdk.ElicitResult, error) {
			return &sdk.ElicitResult{Action: "accept", Content: map[string]any{"approved": true}}, nil
		},
	})
	var err error
	if a.ClientSession, err = c.Connect(t.Context(), transport, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	return a
}

// A toolResult is the result of a tool call.
type toolResult struct {
	mcpserver.Result
	text    string
	isError bool
	// wasResent means that an earlier call got no reply, and may have created the effect.
	wasResent bool
}

// tryCall calls a tool. It returns an error only for a protocol failure.
func (a *testAgent) tryCall(ctx context.Context, tool string, arguments any) (toolResult, error) {
	r, err := a.CallTool(ctx, &sdk.CallToolParams{Name: tool, Arguments: arguments})
	if err != nil {
		return toolResult{}, err
	}
	out := toolResult{isError: r.IsError}
	for _, c := range r.Content {
		if text, ok := c.(*sdk.TextContent); ok {
			out.text += text.Text
		}
	}
	structured, err := json.Marshal(r.StructuredContent)
	if err == nil {
		err = json.Unmarshal(structured, &out.Result)
	}
	return out, err
}

// unansweredText is part of the result of a call that ended before the ledger replied.
const unansweredText = "did not reply in time"

// callUntilAnswered is like [testAgent.tryCall]. If the disk is too slow for the ledger to reply
// within the call's few seconds, it repeats the call, as the result tells an agent to.
func (a *testAgent) callUntilAnswered(t *testing.T, tool string, arguments any) (out toolResult, err error) {
	t.Helper()
	calls := 0
	eventually(t, "the ledger replies to "+tool, func() bool {
		calls++
		out, err = a.tryCall(t.Context(), tool, arguments)
		return !strings.Contains(out.text, unansweredText)
	})
	out.wasResent = calls > 1
	return out, err
}

// call calls a tool and waits for the final result. A tool returns after a few seconds even if its
// effect is still in flight. In that case, the result tells the agent to poll `effect_status`, and
// call does so. It never retries a call that has failed.
func (a *testAgent) call(t *testing.T, tool string, arguments any) toolResult {
	t.Helper()
	out, err := a.callUntilAnswered(t, tool, arguments)
	for first := out; err == nil && out.Code == "" && (out.State == wire.StateAdmitted || out.State == wire.StateDispatched); {
		out, err = a.callUntilAnswered(t, "effect_status", map[string]any{"effect_id": out.EffectID})
		out.Repeat, out.wasResent = first.Repeat, first.wasResent
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// pay calls the `charge` tool to charge the given number of cents to an account.
func (a *testAgent) pay(t *testing.T, step, account string, cents int64) toolResult {
	t.Helper()
	return a.call(t, "charge", chargeToolArguments(step, account, cents))
}

func chargeToolArguments(step, account string, cents int64) map[string]any {
	return map[string]any{"step": step, "payload": map[string]any{"account": account, "amount": cents}}
}

// wantText checks that the result's text contains all the given strings.
func (r toolResult) wantText(t *testing.T, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(r.text, w) {
			t.Errorf("the result lacks %q: %s", w, r.text)
		}
	}
}

// wantCharged checks how many times the service has charged an account.
func wantCharged(t *testing.T, s *payments.Service, account string, times int) {
	t.Helper()
	if n, _ := s.Charged(account); n != times {
		t.Errorf("%s is charged %d times, want %d", account, n, times)
	}
}

// This test uses a single agent session to exercise every kind of result that a tool can return.
func TestAgentReceivesEveryKindOfToolResult(t *testing.T) {
	t.Parallel()
	dir, service := startAgentLedger(t)
	a := connectAgent(t, dir)

	t.Run("tool list", func(t *testing.T) {
		list, err := a.ListTools(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		names := make([]string, len(list.Tools))
		for i, tool := range list.Tools {
			names[i] = tool.Name
		}
		slices.Sort(names)
		if !slices.Equal(names, []string{"budget", "charge", "effect_status"}) {
			t.Fatal(names)
		}
		charge := list.Tools[slices.IndexFunc(list.Tools, func(tool *sdk.Tool) bool { return tool.Name == "charge" })]
		for _, want := range []string{"Charge a card account.", "usd_cents payload.amount"} {
			if !strings.Contains(charge.Description, want) {
				t.Errorf("the description lacks %q: %s", want, charge.Description)
			}
		}
		if h := charge.Annotations; h.ReadOnlyHint || !*h.DestructiveHint || !h.IdempotentHint || !*h.OpenWorldHint || charge.OutputSchema == nil {
			t.Errorf("%+v", h)
		}
		schema, _ := json.Marshal(charge.InputSchema)
		for _, want := range []string{`"required":["step","payload"]`, `"amount":{"minimum":1,"type":"integer"}`, "a new name creates a new effect"} {
			if !strings.Contains(strings.ToLower(string(schema)), want) {
				t.Errorf("the schema lacks %s: %s", want, schema)
			}
		}
	})

	first := a.pay(t, "pay-anna", "anna", 300)
	t.Run("settled", func(t *testing.T) {
		if first.isError || first.State != wire.StateSettled || first.Outcome != events.OutcomeSucceeded || first.Repeat && !first.wasResent || first.Step != "pay-anna" || first.Reference == "" || first.Cost["usd_cents"] != 300 {
			t.Errorf("%+v", first)
		}
		first.wantText(t, "succeeded", first.Reference, "usd_cents 300", "Remaining budget: usd_cents 1700")
	})
	t.Run("repeated step", func(t *testing.T) {
		if again := a.pay(t, "pay-anna", "anna", 300); again.EffectID != first.EffectID || !again.Repeat || again.isError {
			t.Errorf("%+v", again)
		}
		wantCharged(t, service, "anna", 1)
	})
	t.Run("repeated step with another payload", func(t *testing.T) {
		other := a.pay(t, "pay-anna", "anna", 301)
		if other.isError || other.Code != wire.BindingMismatch || other.Outcome != "" || other.Earlier.State != wire.StateSettled || other.Earlier.EffectID != first.EffectID {
			t.Errorf("%+v", other)
		}
		other.wantText(t, "This call was NOT done", string(first.EffectID))
		if strings.Contains(other.text, "new step") {
			t.Errorf("the result suggests a new step: %s", other.text)
		}
		wantCharged(t, service, "anna", 1)
	})
	t.Run("unknown", func(t *testing.T) {
		service.LoseNext()
		lost := a.pay(t, "pay-bob", "bob", 400)
		if lost.isError || lost.State != wire.StateUnknown {
			t.Errorf("%+v", lost)
		}
		lost.wantText(t, "may have happened", "usd_cents 400", "An operator must determine the outcome", "Do not do it again under another step")
		if again := a.pay(t, "pay-bob", "bob", 400); again.State != wire.StateUnknown || !again.Repeat {
			t.Errorf("again: %+v", again)
		}
		wantCharged(t, service, "bob", 1)
		effectd(t, "reconcile", string(lost.EffectID), "--data", dir).want(t, 0)
		if found := a.call(t, "effect_status", map[string]any{"step": "pay-bob"}); found.Outcome != events.OutcomeSucceeded {
			t.Errorf("reconciled: %+v", found)
		}
	})
	t.Run("approval", func(t *testing.T) {
		waits := a.pay(t, "pay-carol", "carol", 900)
		if waits.isError || waits.State != wire.StatePrepared || waits.WaitingFor == nil || waits.WaitingFor.Until.IsZero() {
			t.Fatalf("%+v", waits)
		}
		waits.wantText(t, "main/approver can approve it", "Call effect_status to see the outcome, and do not request the action under another step")
		for what, forged := range map[string]map[string]any{
			"an argument":     {"step": "pay-carol", "payload": map[string]any{"account": "carol", "amount": 900}, "approved": true},
			"a payload field": {"step": "pay-carol", "payload": map[string]any{"account": "carol", "amount": 900, "approved_by": "main/approver"}},
		} {
			if r := a.call(t, "charge", forged); !r.isError && r.Code != wire.BindingMismatch {
				t.Errorf("%s: %+v", what, r)
			}
		}
		if _, err := a.CallTool(t.Context(), &sdk.CallToolParams{Name: "charge", Arguments: chargeToolArguments("pay-carol", "carol", 900),
			Meta: sdk.Meta{"approval": map[string]any{"approver": "main/approver", "decision": "approve"}, "approved": true}}); err != nil {
			t.Error(err)
		}
		wantCharged(t, service, "carol", 0)
		effectd(t, "approve", string(waits.EffectID), "--yes", "--data", dir).want(t, 0)
		if done := a.call(t, "effect_status", map[string]any{"effect_id": waits.EffectID}); done.Outcome != events.OutcomeSucceeded {
			t.Errorf("approved: %+v", done)
		}
		wantCharged(t, service, "carol", 1)
	})
	t.Run("budget", func(t *testing.T) {
		r, err := a.CallTool(t.Context(), &sdk.CallToolParams{Name: "budget"})
		if err != nil || r.IsError {
			t.Fatalf("%+v, %v", r, err)
		}
		text, _ := json.Marshal(r.StructuredContent)
		var b mcpserver.Budget
		if err := json.Unmarshal(text, &b); err != nil || !b.Open || b.Budgets["usd_cents"].Available != 400 {
			t.Errorf("%s, %v", text, err)
		}
		over := a.pay(t, "pay-dave", "dave", 450)
		if !over.isError || over.Code != wire.BudgetExceeded {
			t.Errorf("%+v", over)
		}
		over.wantText(t, "budget_exceeded", "does not help")
		wantCharged(t, service, "dave", 0)
	})
	t.Run("bad input", func(t *testing.T) {
		for _, c := range []struct {
			arguments any
			code      wire.Code
			field     string
		}{
			{map[string]any{"payload": map[string]any{}}, wire.InvalidRequest, "step"},
			{map[string]any{"step": "x"}, wire.InvalidRequest, "payload"},
			{map[string]any{"step": 7, "payload": map[string]any{}}, wire.InvalidRequest, "step"},
			{map[string]any{"step": "x", "payload": map[string]any{"account": "a"}}, wire.InputSchemaViolation, ""},
			{json.RawMessage(`{"step": "x", "payload": {"account": "a", "amount": 1, "amount": 2}}`), wire.InvalidPayload, "payload.amount"},
		} {
			if r := a.call(t, "charge", c.arguments); !r.isError || r.Code != c.code || c.field != "" && r.Field != c.field || r.Next == "" {
				t.Errorf("%v: %+v", c.arguments, r)
			}
		}
		if r := a.pay(t, "x", "erin", 1); r.Outcome != events.OutcomeSucceeded {
			t.Errorf("the step could not be reused after invalid input: %+v", r)
		}
	})
	t.Run("trace propagation", func(t *testing.T) {
		const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
		if _, err := a.CallTool(t.Context(), &sdk.CallToolParams{Name: "charge", Arguments: chargeToolArguments("traced", "erin", 1), Meta: sdk.Meta{"traceparent": parent}}); err != nil {
			t.Fatal(err)
		}
		var node nodefile.Info
		readJSON(t, filepath.Join(dir, "node.json"), &node)
		auditor, err := client.Dial(node.NATSURL, filepath.Join(dir, "keys", "auditor.nk"), "main", "auditor")
		if err != nil {
			t.Fatal(err)
		}
		defer auditor.Close()
		js, err := jetstream.New(auditor.Conn(), jetstream.WithDefaultTimeout(waitTimeout))
		if err != nil {
			t.Fatal(err)
		}
		stream, err := js.Stream(t.Context(), wire.FeedStream)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for deadline := time.Now().Add(waitTimeout); got != parent; time.Sleep(10 * time.Millisecond) {
			m, err := stream.GetLastMsgForSubject(t.Context(), "effects.event.main.charge.settled")
			if err != nil || time.Now().After(deadline) {
				t.Fatalf("the feed has the trace %q, %v", got, err)
			}
			got = m.Header.Get("traceparent")
		}
	})
	t.Run("another run", func(t *testing.T) {
		other := connectAgent(t, dir, "--run-id", "other")
		for _, name := range []map[string]any{{"step": "pay-anna"}, {"effect_id": first.EffectID}} {
			if r := other.call(t, "effect_status", name); !r.isError || r.Code != wire.UnknownEffect {
				t.Errorf("%v: %+v", name, r)
			}
		}
		same := connectAgent(t, dir, "--run-id", "mcp-producer-bills")
		if r := same.call(t, "effect_status", map[string]any{"step": "pay-anna"}); r.EffectID != first.EffectID {
			t.Errorf("given the run: %+v", r)
		}
	})
	t.Run("repeat from the command line", func(t *testing.T) {
		x := decodeJSON[wire.Effect](t, effectd(t, "submit", "--json", "-t", "bills", "-o", "charge", "--run-id", "mcp-producer-bills", "--causal-id", "pay-anna",
			"--wait", "terminal", `{"amount": 300, "account": "anna"}`, "--data", dir).want(t, 0))
		if x.EffectID != first.EffectID || !x.Repeat {
			t.Errorf("%+v", x)
		}
		wantCharged(t, service, "anna", 1)
	})
	t.Run("repeat over NATS", func(t *testing.T) {
		var node nodefile.Info
		readJSON(t, filepath.Join(dir, "node.json"), &node)
		producer, err := client.Dial(node.NATSURL, filepath.Join(dir, "keys", "producer.nk"), "main", "producer")
		if err != nil {
			t.Fatal(err)
		}
		defer producer.Close()
		m, err := producer.Conn().Request("effects.api.main.producer.effect.submit",
			[]byte(`{"task_id":"bills","operation":"charge","run_id":"mcp-producer-bills","causal_id":"pay-anna","payload":{"amount":300,"account":"anna"}}`), waitTimeout)
		if err != nil || !strings.Contains(string(m.Data), string(first.EffectID)) || !strings.Contains(string(m.Data), `"repeat":true`) {
			t.Errorf("%s, %v", m.Data, err)
		}
		wantCharged(t, service, "anna", 1)
	})
	effectd(t, "verify", "--data", dir).want(t, 0)
}

// A slow call reports progress if the client requests it, and returns before the deadline.
func TestSlowToolCallReturnsInTime(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	// Run the node as a child process, because a graceful shutdown would wait for the request that
	// the service leaves unanswered.
	dir, service := startAgentLedgerUsing(t, serveInChildProcess)
	a := connectAgent(t, dir)
	service.HoldNext()
	params := &sdk.CallToolParams{Name: "charge", Arguments: chargeToolArguments("slow", "anna", 100)}
	params.SetProgressToken("p")
	var text string
	// On a slow disk, a call can end before the effect is recorded.
	eventually(t, "the ledger replies", func() bool {
		began := time.Now()
		r, err := a.CallTool(t.Context(), params) // returns although the service never responds
		if err != nil || r.IsError {
			t.Fatalf("%+v, %v", r, err)
		}
		// A stalled machine can make the call miss this deadline, so the elapsed time is checked
		// only in the soak tier.
		if took := time.Since(began); tiertest.Pick(false, false, true) && took > mcpserver.AnswerWithin {
			t.Errorf("the call returned after %s", took)
		}
		text = r.Content[0].(*sdk.TextContent).Text
		return !strings.Contains(text, unansweredText)
	})
	if !strings.Contains(text, "being sent") || !strings.Contains(text, "effect_status") {
		t.Error(text)
	}
	eventually(t, "progress is reported", func() bool { return len(a.progress) > 0 })
}

// The strict profile refuses to serve an operation that is missing a required guarantee, and
// reports which guarantee is missing.
func TestStrictProfileRequiresGuarantees(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	text := payments.Contract(service.URL)
	begin, _, _ := strings.Cut(text, "reconcile:")
	write := func(name, contract string) {
		t.Helper()
		contract = strings.Replace(contract, "name: charge", "name: "+name, 1)
		if err := os.WriteFile(filepath.Join(dir, "operations", name+".yaml"), []byte(contract), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("blind", begin)
	write("budget", text)
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string { return text + `forbid (principal, action, resource == Operation::"secret");` })
	write("secret", text)
	serve(t, dir)
	effectd(t, "task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer", "--data", dir).want(t, 0)
	names := func(a *testAgent) (out []string) {
		for tool, err := range a.Tools(t.Context(), nil) {
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, tool.Name)
		}
		return out
	}
	strict, ordinary := connectAgent(t, dir), connectAgent(t, dir, "--profile", "ordinary", "--run-id", "other")
	if got := names(strict); !slices.Equal(got, []string{"budget", "charge", "effect_status", "operation_budget"}) {
		t.Errorf("strict: %v", got)
	}
	if got := names(ordinary); !slices.Equal(got, []string{"blind", "budget", "charge", "effect_status", "operation_budget"}) {
		t.Errorf("ordinary: %v", got)
	}
	r := strict.call(t, "blind", chargeToolArguments("1", "anna", 5))
	if !r.isError || r.Code != wire.Unsupported {
		t.Errorf("%+v", r)
	}
	r.wantText(t, "reconcile.query")
	wantCharged(t, service, "anna", 0)
	if r := ordinary.call(t, "blind", chargeToolArguments("1", "anna", 5)); r.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", r)
	}
	if r := ordinary.call(t, "operation_budget", chargeToolArguments("2", "anna", 5)); r.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", r)
	}
	if _, err := strict.tryCall(t.Context(), "nothing", nil); err == nil {
		t.Error("calling an unknown tool succeeded")
	}

	t.Run("newer version with fewer guarantees", func(t *testing.T) {
		before := strict.call(t, "charge", chargeToolArguments("before", "dave", 5))
		write("charge", strings.Replace(begin, "version: 1", "version: 2", 1))
		effectd(t, "policy", "apply", "--data", dir).want(t, 0)
		if r := strict.call(t, "charge", chargeToolArguments("3", "carol", 5)); !r.isError || r.Code != wire.Unsupported {
			t.Errorf("%+v", r)
		}
		wantCharged(t, service, "carol", 0)
		if r := strict.call(t, "charge", chargeToolArguments("before", "dave", 5)); r.EffectID != before.EffectID || r.Outcome != events.OutcomeSucceeded || !r.Repeat || r.isError {
			t.Errorf("repeat of an earlier step: %+v", r)
		}
		if r := strict.call(t, "charge", chargeToolArguments("before", "dave", 6)); r.Code != wire.BindingMismatch || r.isError {
			t.Errorf("earlier step with another payload: %+v", r)
		}
	})
	t.Run("a retired operation", func(t *testing.T) {
		before := strict.call(t, "operation_budget", chargeToolArguments("retired", "erin", 5))
		effectd(t, "operation", "retire", "budget", "1", "--data", dir).want(t, 0)
		if got := names(strict); slices.Contains(got, "operation_budget") {
			t.Errorf("listed: %v", got)
		}
		if r := strict.call(t, "operation_budget", chargeToolArguments("retired", "erin", 5)); r.EffectID != before.EffectID || r.isError {
			t.Errorf("repeat of an earlier step: %+v", r)
		}
		if r := strict.call(t, "operation_budget", chargeToolArguments("new", "erin", 5)); !r.isError || r.Code != wire.OperationRetired && r.Code != wire.UnknownOperation {
			t.Errorf("new step: %+v", r)
		}
		wantCharged(t, service, "erin", 1)
	})
	t.Run("the list changes with the contracts", func(t *testing.T) {
		// discard the notifications about earlier changes to the tool list
		for len(strict.changed) > 0 {
			<-strict.changed
		}
		write("refund", text)
		effectd(t, "policy", "apply", "--data", dir).want(t, 0)
		select {
		case <-strict.changed:
		case <-time.After(waitTimeout):
			t.Fatal("no tool list notification arrived")
		}
		if got := names(strict); !slices.Contains(got, "refund") {
			t.Error(got)
		}
	})
}

// The MCP server connects to a node that starts later, and reconnects when the node restarts with a
// different port and certificate.
func TestMCPServerReconnectsToNode(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "tls: {cert: server.pem, key: server.key}\n" })
	a := connectAgent(t, dir)
	if r := a.pay(t, "first", "first", 100); !strings.Contains(r.text, "did not send anything") || r.EffectID != "" {
		t.Fatalf("without a node: %s", r.text)
	}
	for _, step := range []string{"first", "second"} {
		certtest.New(t).Issue(t, dir, step+".test", time.Now().Add(time.Hour))
		node := serve(t, dir)
		if step == "first" {
			effectd(t, "task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer", "--data", dir).want(t, 0)
		}
		eventually(t, "the payment", func() bool { return strings.HasPrefix(a.pay(t, step, step, 100).text, "Done") })
		wantCharged(t, service, step, 1)
		node.signalAndWait(t, syscall.SIGTERM)
	}
}

func TestMCPServerReportsMissingNodeOnce(t *testing.T) {
	t.Parallel()
	r := effectd(t, "mcp", "--task", "bills", "--data", newLedgerDir(t))
	if strings.Contains(r.err, "unreachable: ledger unreachable") || strings.Count(r.err, "effectd serve") != 1 {
		t.Error(r.err)
	}
}
