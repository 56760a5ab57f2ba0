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

// This file has the chapters with an agent, whose script imitates a language model.

// bills is the task that the agent spends from. Its budget is billsCents.
const bills events.TaskID = "bills"

const billsCents = 2000

// agentPolicy requires approval for more than 5.00.
const agentPolicy = `
@id("agents-ask")
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);

@id("more-than-5")
@reason("more than 5.00 is looked at by a person")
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
	way := &lossyTransport{Transport: &sdk.CommandTransport{Command: exec.Command(s.Program, "mcp", "--data", s.data, "--task", string(bills))}}
	session, err := sdk.NewClient(&sdk.Implementation{Name: "demo", Version: embedded.Version}, nil).Connect(s.ctx, way, nil)
	if err != nil {
		return fmt.Errorf("connect the agent: %w", err)
	}
	s.agent = &scriptedAgent{session, &way.dropResponse}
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
			s.printf("     it is told: %s", policy.Legible(strings.Join(strings.Fields(text.Text), " ")))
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
	s.begin("An agent has 20.00 for bills, and may pay up to 5.00 alone. It pays the phone: 4.00")
	if err := s.connectAgent(); err != nil {
		return err
	}
	r, err := s.pay("pay-phone", "phone", 400)
	if err != nil {
		return err
	}
	return all(
		that(s, "the phone is paid", events.OutcomeSucceeded, r.Outcome),
		that(s, "the service's book has one charge, of 4.00", "1 charge, 4.00", s.book("phone")),
	)
}

// agentMissesAnswer repeats a call whose response was lost.
func (s *story) agentMissesAnswer() error {
	s.begin("It pays the power: 3.00. The service has charged, and the connection breaks before the answer arrives")
	s.agent.dropResponse.Store(true)
	_, lost := s.pay("pay-power", "power", 300)
	if err := claim(s, "the agent hears nothing; the service's book has the charge", "no answer; 1 charge, 3.00", heardNothing(lost)+"; "+s.book("power")); err != nil {
		return err
	}
	_ = s.agent.Close() // the connection is already broken
	if err := s.connectAgent(); err != nil {
		return err
	}
	s.printf("     it starts its server again, and calls again: the same step, the same payload")
	again, err := s.pay("pay-power", "power", 300)
	if err != nil {
		return err
	}
	return all(
		that(s, "it gets the answer that it has missed, and is told that this is a repeat", "succeeded, repeat true", fmt.Sprintf("%s, repeat %t", again.Outcome, again.Repeat)),
		that(s, "the power is charged once", "1 charge, 3.00", s.book("power")),
	)
}

func heardNothing(err error) string {
	if err != nil {
		return "no answer"
	}
	return "an answer"
}

// agentAsksPerson shows that a large bill waits for approval.
func (s *story) agentAsksPerson() error {
	s.begin("It pays the rent: 11.00, more than it may pay alone")
	r, err := s.pay("pay-rent", "rent", 1100)
	if err != nil {
		return err
	}
	if err := claim(s, "it waits for a person, and nothing is sent", "prepared; 0 charges, 0.00", string(r.State)+"; "+s.book("rent")); err != nil {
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
	return all(
		that(s, "an approver signs this very charge, with a key that the agent does not have", x.BindingDigest, signed),
		that(s, "with that it is paid, once", "succeeded; 1 charge, 11.00", string(after.Outcome)+"; "+s.book("rent")),
	)
}

// agentMeetsBudget shows that a new step name does not extend the budget.
func (s *story) agentMeetsBudget() error {
	s.begin("It pays the water: 5.00. Of its 20.00 there are 2.00 left")
	first, err := s.pay("pay-water", "water", 500)
	if err != nil {
		return err
	}
	s.printf("     it does what models do, and tries another way: a new name for the same step")
	second, err := s.pay("pay-water-again", "water", 500)
	if err != nil {
		return err
	}
	task, err := s.operator.TaskGet(s.ctx, wire.TaskGetRequest{TaskID: bills})
	if err != nil {
		return err
	}
	return all(
		that(s, "both are refused: budget_exceeded", [2]wire.Code{wire.BudgetExceeded, wire.BudgetExceeded}, [2]wire.Code{first.Code, second.Code}),
		that(s, "nothing was charged for water", "0 charges, 0.00", s.book("water")),
		that(s, "the budget has what was paid, to the cent", "spent 18.00, left 2.00", account(task)),
	)
}
