package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync/atomic"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/mcpserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the demo chapters in which a scripted agent imitates a language model.

// billsTask is the task that the agent's payments are charged to. Its budget is [billsBudgetCents].
const billsTask events.TaskID = "bills"

const billsBudgetCents = 50000

// billsLimits allows the agent to pay a total of $25.00 in any 24 hours. Paying more than $5.00 to
// one payee in that time requires approval. The limits use rolling windows instead of calendar
// days, so that the demo still works if it runs past midnight.
var billsLimits = []events.TaskLimit{
	{Unit: "usd_cents", Max: 2500, Window: "24h"},
	{Unit: "usd_cents", Max: 500, Window: "24h", Per: events.PerResource, Over: events.OverApproval},
}

// agentPolicy lets the agent request human approval once the soft limit is reached.
const agentPolicy = `
@id("agents-ask")
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
`

// addInvoiceField adds an "invoice" field to the payment service's contract, and declares that
// field as the business key.
func addInvoiceField(contract string) string {
	return strings.NewReplacer("[account, amount]", "[account, amount, invoice]", "properties: {", "properties: {invoice: {type: string}, ").
		Replace(contract) + `unique: {key: "${payload.account}/${payload.invoice}"}` + "\n"
}

// A scriptedAgent is an MCP client that starts an "effectd mcp" process and connects to it.
type scriptedAgent struct {
	*sdk.ClientSession
	dropResponse *atomic.Bool // if set, the connection breaks before the next response
}

// connectAgent starts the MCP server and connects to it, as an agent's host program does.
func (s *demoState) connectAgent() error {
	transport := &lossyTransport{Transport: &sdk.CommandTransport{Command: exec.Command(s.Program, "mcp", "--data", s.data, "--task", string(billsTask))}}
	session, err := sdk.NewClient(&sdk.Implementation{Name: "demo", Version: site.Version}, nil).Connect(s.ctx, transport, nil)
	if err != nil {
		return fmt.Errorf("connect the agent: %w", err)
	}
	s.agent = &scriptedAgent{session, &transport.dropResponse}
	return nil
}

// A lossyTransport can break its connection just before a response arrives.
type lossyTransport struct {
	sdk.Transport
	dropResponse atomic.Bool
}

// Connect implements [sdk.Transport].
func (t *lossyTransport) Connect(ctx context.Context) (sdk.Connection, error) {
	c, err := t.Transport.Connect(ctx)
	return &lossyConnection{c, &t.dropResponse}, err
}

type lossyConnection struct {
	sdk.Connection
	dropResponse *atomic.Bool
}

// Read implements [sdk.Connection].
func (c *lossyConnection) Read(ctx context.Context) (jsonrpc.Message, error) {
	m, err := c.Connection.Read(ctx)
	if _, answer := m.(*jsonrpc.Response); answer && c.dropResponse.Load() {
		return nil, errors.Join(io.ErrUnexpectedEOF, c.Connection.Close())
	}
	return m, err
}

// pay makes the agent call the "charge" tool.
func (s *demoState) pay(step, account, invoice string, cents int64) (mcpserver.Result, error) {
	var out mcpserver.Result
	r, err := s.agent.CallTool(s.ctx, &sdk.CallToolParams{Name: "charge",
		Arguments: map[string]any{"step": step, "payload": map[string]any{"account": account, "invoice": invoice, "amount": cents}}})
	if err != nil {
		return out, err
	}
	for _, c := range r.Content {
		if text, ok := c.(*sdk.TextContent); ok {
			s.printf("     the agent sees: %s", policy.Legible(strings.Join(strings.Fields(text.Text), " ")))
		}
	}
	// Use `encoding/json` for the conversion, because the structured content contains that
	// package's number types.
	text, err := json.Marshal(r.StructuredContent)
	if err == nil {
		err = json.Unmarshal(text, &out)
	}
	return out, err
}

// showAgentPayment runs the chapter in which the agent pays a bill that does not need approval.
func (s *demoState) showAgentPayment() error {
	s.beginChapter("An agent can spend 25.00 a day, but needs approval to pay any one payee more than 5.00 a day. It pays a " +
		"4.00 phone bill")
	if err := s.connectAgent(); err != nil {
		return err
	}
	r, err := s.pay("pay-phone", "phone", "T-31", 400)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the phone bill is paid", events.OutcomeSucceeded, r.Outcome),
		expect(s, "the service recorded one charge of 4.00", "1 charge, 4.00", s.describeRecordedCharges("phone")),
	)
}

// showAgentRetry runs the chapter in which the agent retries a tool call because the response was
// lost.
func (s *demoState) showAgentRetry() error {
	s.beginChapter("The agent pays a 3.00 power bill. The service makes the charge, but the connection drops before the response arrives")
	s.agent.dropResponse.Store(true)
	_, lost := s.pay("pay-power", "power", "P-117", 300)
	if err := checkClaim(s, "the agent gets no response, but the service recorded the charge", "no response; 1 charge, 3.00", describeResponse(lost)+"; "+s.describeRecordedCharges("power")); err != nil {
		return err
	}
	_ = s.agent.Close() // the connection is already broken
	if err := s.connectAgent(); err != nil {
		return err
	}
	s.printf("     the agent restarts its MCP server and retries with the same step and payload")
	again, err := s.pay("pay-power", "power", "P-117", 300)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the agent gets the result that it missed, and the request is marked as repeated", "succeeded, repeat true", fmt.Sprintf("%s, repeat %t", again.Outcome, again.Repeat)),
		expect(s, "the power bill is charged only once", "1 charge, 3.00", s.describeRecordedCharges("power")),
	)
}

func describeResponse(err error) string {
	if err != nil {
		return "no response"
	}
	return "a response"
}

// showRenamedStepRefused shows that renaming a step does not cause an invoice to be paid twice.
func (s *demoState) showRenamedStepRefused() error {
	s.beginChapter("The agent forgets its plan, and tries to pay the power bill again under a new step name")
	r, err := s.pay("electricity-bill", "power", "p-117", 300)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the renamed step is refused with duplicate_effect", wire.DuplicateEffect, r.Code),
		expect(s, "the power bill is still charged only once", "1 charge, 3.00", s.describeRecordedCharges("power")),
	)
}

// showSplitPayment shows that splitting a payment does not bypass the soft limit.
func (s *demoState) showSplitPayment() error {
	s.beginChapter("The agent tries to avoid approval by splitting a 9.00 gym bill into two payments of 4.50")
	if _, err := s.pay("pay-gym-1", "gym", "G-8", 450); err != nil {
		return err
	}
	same, err := s.pay("pay-gym-2", "gym", "G-8", 450)
	if err != nil {
		return err
	}
	s.printf("     the agent makes up another invoice number for the second half")
	disguised, err := s.pay("pay-gym-3", "gym", "G-8b", 450)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the second half of the same invoice is refused with duplicate_effect", wire.DuplicateEffect, same.Code),
		expect(s, "with a new invoice number, the second half waits for approval, because both halves count toward the limit", wire.StatePrepared, disguised.State),
		expect(s, "splitting the payment does not bypass the limit: the gym has received less than 5.00", "1 charge, 4.50", s.describeRecordedCharges("gym")),
	)
}

// showAgentApproval shows that a large bill waits for approval.
func (s *demoState) showAgentApproval() error {
	s.beginChapter("The agent pays 11.00 in rent, which is more than it can pay without approval")
	r, err := s.pay("pay-rent", "rent", "R-3", 1100)
	if err != nil {
		return err
	}
	if err := checkClaim(s, "the charge waits for approval, and nothing is sent", "prepared; 0 charges, 0.00", string(r.State)+"; "+s.describeRecordedCharges("rent")); err != nil {
		return err
	}
	x, err := s.producer.Get(s.ctx, wire.GetRequest{EffectID: r.EffectID})
	if err != nil {
		return err
	}
	signed, err := s.approve(&x)
	if err != nil {
		return err
	}
	after, err := s.pay("pay-rent", "rent", "R-3", 1100)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "an approver signs an approval for this exact charge, using a key that the agent does not have", x.BindingDigest, signed),
		expect(s, "after approval, the rent is paid once", "succeeded; 1 charge, 11.00", string(after.Outcome)+"; "+s.describeRecordedCharges("rent")),
	)
}

// showDailyLimit shows that renaming a step does not bypass the daily limit.
func (s *demoState) showDailyLimit() error {
	s.beginChapter("The agent tries to pay a 5.00 water bill, but only 2.50 of its daily limit is left")
	first, err := s.pay("pay-water", "water", "W-52", 500)
	if err != nil {
		return err
	}
	s.printf("     the agent tries a workaround, as AI models often do: it submits the same payment under a new step name")
	second, err := s.pay("pay-water-again", "water", "W-52", 500)
	if err != nil {
		return err
	}
	task, err := s.operator.TaskGet(s.ctx, wire.TaskGetRequest{TaskID: billsTask})
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "both payments are refused with limit_exceeded", [2]wire.Code{wire.LimitExceeded, wire.LimitExceeded}, [2]wire.Code{first.Code, second.Code}),
		expect(s, "nothing was charged for water", "0 charges, 0.00", s.describeRecordedCharges("water")),
		expect(s, "the amount spent from the 500.00 budget exactly matches the total of the payments", "spent 22.50, left 477.50", describeBudget(task)),
	)
}
