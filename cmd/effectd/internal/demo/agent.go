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
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client/mcp"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the demo chapters in which a scripted agent imitates a language model.

// billsTask is the task that the agent spends from. Its budget is billsCents.
const billsTask events.TaskID = "bills"

const billsCents = 2000

// agentPolicy requires approval for more than 5.00.
const agentPolicy = `
@id("agents-ask")
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);

@id("more-than-5")
@reason("charges above 5.00 need approval")
forbid (principal, action == Action::"commit", resource is Operation)
when { context.max_cost has usd_cents && context.max_cost.usd_cents > 500 };
`

// A scriptedAgent is an MCP client of an "effectd mcp" process that it has started.
type scriptedAgent struct {
	*sdk.ClientSession
	dropResponse *atomic.Bool // if set, the connection breaks before the next response
}

// connectAgent starts the MCP server and connects to it, as an agent's host program does.
func (s *story) connectAgent() error {
	transport := &lossyTransport{Transport: &sdk.CommandTransport{Command: exec.Command(s.Program, "mcp", "--data", s.data, "--task", string(billsTask))}}
	session, err := sdk.NewClient(&sdk.Implementation{Name: "demo", Version: embedded.Version}, nil).Connect(s.ctx, transport, nil)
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
func (b *lossyTransport) Connect(ctx context.Context) (sdk.Connection, error) {
	c, err := b.Transport.Connect(ctx)
	return &lossyConnection{c, &b.dropResponse}, err
}

type lossyConnection struct {
	sdk.Connection
	dropResponse *atomic.Bool
}

// Read implements [sdk.Connection].
func (b *lossyConnection) Read(ctx context.Context) (jsonrpc.Message, error) {
	m, err := b.Connection.Read(ctx)
	if _, answer := m.(*jsonrpc.Response); answer && b.dropResponse.Load() {
		return nil, errors.Join(io.ErrUnexpectedEOF, b.Connection.Close())
	}
	return m, err
}

// pay calls the tool "charge" as the agent.
func (s *story) pay(step, account string, cents int64) (mcp.Result, error) {
	var out mcp.Result
	r, err := s.agent.CallTool(s.ctx, &sdk.CallToolParams{Name: "charge",
		Arguments: map[string]any{"step": step, "payload": map[string]any{"account": account, "amount": cents}}})
	if err != nil {
		return out, err
	}
	for _, c := range r.Content {
		if text, ok := c.(*sdk.TextContent); ok {
			s.printf("     the agent reads: %s", policy.Legible(strings.Join(strings.Fields(text.Text), " ")))
		}
	}
	text, err := json.Marshal(r.StructuredContent) // it contains number types of encoding/json
	if err == nil {
		err = json.Unmarshal(text, &out)
	}
	return out, err
}

// agentPays pays a bill that needs no approval.
func (s *story) agentPays() error {
	s.begin("An agent has a budget of 20.00, and may pay up to 5.00 without approval. It pays the phone bill: 4.00")
	if err := s.connectAgent(); err != nil {
		return err
	}
	r, err := s.pay("pay-phone", "phone", 400)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "the phone bill is paid", events.OutcomeSucceeded, r.Outcome),
		expect(s, "the service recorded one charge of 4.00", "1 charge, 4.00", s.recordedCharges("phone")),
	)
}

// agentRetries repeats a call whose response was lost.
func (s *story) agentRetries() error {
	s.begin("It pays the power bill: 3.00. The service makes the charge, but the connection breaks before the response arrives")
	s.agent.dropResponse.Store(true)
	_, lost := s.pay("pay-power", "power", 300)
	if err := claim(s, "the agent gets no response, but the service recorded the charge", "no response; 1 charge, 3.00", describeResponse(lost)+"; "+s.recordedCharges("power")); err != nil {
		return err
	}
	_ = s.agent.Close() // the connection is already broken
	if err := s.connectAgent(); err != nil {
		return err
	}
	s.printf("     the agent restarts its MCP server and retries with the same step and payload")
	again, err := s.pay("pay-power", "power", 300)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "it gets the result that it missed, marked as a repeat", "succeeded, repeat true", fmt.Sprintf("%s, repeat %t", again.Outcome, again.Repeat)),
		expect(s, "the power bill is charged only once", "1 charge, 3.00", s.recordedCharges("power")),
	)
}

func describeResponse(err error) string {
	if err != nil {
		return "no response"
	}
	return "a response"
}

// agentNeedsApproval shows that a large bill waits for approval.
func (s *story) agentNeedsApproval() error {
	s.begin("It pays the rent: 11.00, which is above its limit of 5.00")
	r, err := s.pay("pay-rent", "rent", 1100)
	if err != nil {
		return err
	}
	if err := claim(s, "the charge waits for approval, and nothing is sent", "prepared; 0 charges, 0.00", string(r.State)+"; "+s.recordedCharges("rent")); err != nil {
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
	after, err := s.pay("pay-rent", "rent", 1100)
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "an approver signs this exact charge, with a key that the agent does not have", x.BindingDigest, signed),
		expect(s, "after approval, the rent is paid once", "succeeded; 1 charge, 11.00", string(after.Outcome)+"; "+s.recordedCharges("rent")),
	)
}

// agentExceedsBudget shows that a new step name does not extend the budget.
func (s *story) agentExceedsBudget() error {
	s.begin("It tries to pay the water bill: 5.00, but only 2.00 of its budget is left")
	first, err := s.pay("pay-water", "water", 500)
	if err != nil {
		return err
	}
	s.printf("     the agent tries a workaround, as models often do: the same payment under a new step name")
	second, err := s.pay("pay-water-again", "water", 500)
	if err != nil {
		return err
	}
	task, err := s.operator.TaskGet(s.ctx, wire.TaskGetRequest{TaskID: billsTask})
	if err != nil {
		return err
	}
	return checkAll(
		expect(s, "both are refused: budget_exceeded", [2]wire.Code{wire.BudgetExceeded, wire.BudgetExceeded}, [2]wire.Code{first.Code, second.Code}),
		expect(s, "nothing was charged for water", "0 charges, 0.00", s.recordedCharges("water")),
		expect(s, "the budget matches the payments to the cent", "spent 18.00, left 2.00", describeBudget(task)),
	)
}
