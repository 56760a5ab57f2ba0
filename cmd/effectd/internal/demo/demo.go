// Package demo demonstrates effectd's guarantees. It runs a real node in a child process, so that
// the node can be killed, and uses a real payment service and the real client over TCP. The demo
// verifies every claim that it prints.
package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// Options configures [Run].
type Options struct {
	Agent   bool   // run the MCP agent demo instead of the producer demo
	Keep    bool   // do not delete the data directory when the demo ends
	Program string // the effectd binary, which runs the node and the MCP server
	Now     func() time.Time
	Output  Output
}

// An Output presents the demo to the user.
type Output interface {
	Line(text string)
	Table(rows [][]string)
	Claim(Claim)
}

// Run runs the demo on a temporary ledger. It returns a [FalseClaimError] if a claim is false.
func Run(ctx context.Context, o Options) (err error) {
	dir, err := os.MkdirTemp("", "effectd-demo-")
	if err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	if !o.Keep {
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	s := &demoState{Options: o, ctx: ctx, data: filepath.Join(dir, "data"), policy: demoPolicy, tasks: map[events.TaskID]int64{shopTask: shopBudgetCents, saleTask: saleOrdersInBudget * orderCents}}
	chapters := []func() error{s.showFirstCharge, s.repeatRequest, s.changePayload, s.raceForBudget, s.requireApproval, s.crashDuringSend,
		s.reconcile, s.loseRequest, s.finishBacklog, s.finishLostRequest, s.auditLog, s.replayLog}
	if o.Agent {
		s.policy, s.tasks, s.limits = agentPolicy, map[events.TaskID]int64{billsTask: billsBudgetCents}, billsLimits
		chapters = []func() error{s.showAgentPayment, s.showAgentRetry, s.showRenamedStepRefused, s.showSplitPayment, s.showAgentApproval,
			s.showDailyLimit, s.auditLog}
	}
	defer func() { err = errors.Join(err, s.close()) }()
	began := o.Now()
	if err := s.setUp(); err != nil {
		return err
	}
	for _, chapter := range chapters {
		if err := chapter(); err != nil {
			return err
		}
	}
	s.printSummary(o.Now().Sub(began), o.Keep)
	return nil
}

// A demoState holds the state of one demo run: the node, the payment service and the clients.
type demoState struct {
	Options
	ctx      context.Context
	data     string
	policy   string                  // appended to the default policy
	tasks    map[events.TaskID]int64 // the budget of each task, in cents
	limits   []events.TaskLimit      // limits that apply to every task
	service  *payments.Service
	mailer   mailer      // runs only in the producer demo
	refunder refunder    // runs only in the producer demo
	node     *child.Node // nil while the node is down

	producer, operator *client.Client
	agent              *scriptedAgent // nil until an agent connects

	chapter int
	claims  int    // the number of claims verified so far
	audited uint64 // the last entry that the auditor has checked
	first   order
	lost    order
	refund  order
}

// createLedger starts the payment service, and creates a ledger that has its token.
func (s *demoState) createLedger() (err error) {
	const token = "demo"
	if s.service, err = payments.Open(token); err != nil {
		return err
	}
	if _, err = embedded.Init(s.ctx, embedded.InitOptions{Data: s.data}); err != nil {
		return err
	}
	return s.appendToFiles(map[string]string{"secrets/" + payments.Token: token})
}

// appendToFiles appends texts to the named files of the data directory.
func (s *demoState) appendToFiles(texts map[string]string) error {
	for name, text := range texts {
		file := filepath.Join(s.data, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), appendToFile(file, text)); err != nil {
			return fmt.Errorf("demo: %w", err)
		}
	}
	return nil
}

// setUp starts the services, creates the ledger and starts its node.
func (s *demoState) setUp() error {
	if err := s.createLedger(); err != nil {
		return err
	}
	contract := payments.Contract(s.service.URL)
	files := map[string]string{"operations/charge.yaml": contract, "policy.cedar": s.policy}
	if s.Agent {
		files["operations/charge.yaml"] = addInvoiceField(contract)
	} else {
		if err := errors.Join(s.mailer.start(), s.refunder.start()); err != nil {
			return err
		}
		files["operations/send_receipt.yaml"] = strings.ReplaceAll(receiptContract, "SERVICE", s.mailer.url)
		files["operations/refund.yaml"] = strings.ReplaceAll(refundContract, "SERVICE", s.refunder.url)
	}
	if err := s.appendToFiles(files); err != nil {
		return err
	}
	if err := s.start(); err != nil {
		return err
	}
	s.printf("This demo runs a real ledger and a payment service on this machine, and shows what happens when")
	s.printf("things go wrong. Each ✓ marks a passed check. Where possible, checks use the service's own records.")
	s.printf("Every decision is an event in a NATS JetStream stream, and reads come from a Pebble projection of it.")
	s.printf("A position such as 7.2 is the stream's sequence number, and the event's index within that message.")
	return s.openTasks()
}

// demoPolicy requires approval for large charges.
const demoPolicy = `
@id("producers-ask")
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);

@id("large-charges")
@reason("charges above 100.00 need approval")
forbid (principal, action == Action::"commit", resource is Operation)
when { context.max_cost has usd_cents && context.max_cost.usd_cents > 10000 };
`

func appendToFile(file, text string) error {
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// start starts the node, and connects to it as the producer and as the operator.
func (s *demoState) start(flags ...string) (err error) {
	if s.node, err = child.Serve(s.ctx, s.Program, nil, append([]string{"--data", s.data, "--listen", "127.0.0.1:0"}, flags...)...); err != nil {
		return err
	}
	if s.producer, err = s.target().Dial(events.RoleProducer); err != nil {
		return err
	}
	s.operator, err = s.target().Dial(events.RoleOperator)
	return err
}

func (s *demoState) target() connect.Target { return connect.Target{Data: s.data} }

// kill kills the node with SIGKILL. Pending requests get no reply.
func (s *demoState) kill() {
	s.node.Kill()
	s.node = nil
	s.disconnect()
}

// disconnect closes the users' connections.
func (s *demoState) disconnect() {
	for _, c := range []**client.Client{&s.producer, &s.operator} {
		if *c != nil {
			(*c).Close()
			*c = nil
		}
	}
}

// stopTimeout is how long to wait for the node and the payment service to shut down.
const stopTimeout = 15 * time.Second

func (s *demoState) close() (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), stopTimeout)
	defer cancel()
	s.disconnect()
	if s.agent != nil {
		err = s.agent.Close()
	}
	if s.node != nil {
		err = errors.Join(err, s.node.Stop(ctx))
	}
	s.mailer.close()
	s.refunder.close()
	if s.service != nil {
		err = errors.Join(err, s.service.Close(ctx))
	}
	return err
}
