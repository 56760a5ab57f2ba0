package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	taskID   events.TaskID    = "bench"
	producer events.Principal = "producer"
	operator events.Principal = "operator"

	anyPort = "127.0.0.1:0"

	stopTimeout  = 30 * time.Second
	pollInterval = 10 * time.Millisecond
)

// ledgerPipeline is a scratch ledger with its node, its service and its client connections.
type ledgerPipeline struct {
	data      string           // the data directory
	program   string           // the effectd binary; if empty, the node runs in this process
	inProcess embedded.Options // the options of a node in this process
	contract  string           // if set, replaces the operation file
	settings  string           // additional lines of effectd.yaml
	archives  bool
	api       string             // if set, the address of the HTTP API
	limits    []events.TaskLimit // the task's limits
	service   webService

	process   *child.Node    // nil without a program
	node      *embedded.Node // nil with a program
	ready     embedded.Ready
	token     string // the producer's token for the HTTP API
	operator  *client.Client
	producers []*client.Client
}

// open creates the ledger as `effectd init` does, and serves it. Call close even if it fails.
func (lp *ledgerPipeline) open(ctx context.Context) error {
	_, err := embedded.Init(ctx, embedded.InitOptions{Data: lp.data, Profile: home.ProfileService})
	if err == nil {
		err = lp.serve(ctx)
	}
	if err != nil {
		return fmt.Errorf("scratch ledger: %w", err)
	}
	return nil
}

// serve starts the service and the node of a new ledger, and connects to the node.
func (lp *ledgerPipeline) serve(ctx context.Context) error {
	if err := lp.service.start(); err != nil {
		return err
	}
	if err := lp.configure(); err != nil {
		return err
	}
	if lp.archives {
		if _, err := offline.EnableArchive(ctx, embedded.Options{Data: lp.data}); err != nil {
			return err
		}
	}
	if err := lp.start(ctx); err != nil {
		return err
	}
	return lp.openTask(ctx)
}

// configure writes the operation, and raises the only default limit that the load can reach.
func (lp *ledgerPipeline) configure() error {
	h, err := home.Open(lp.data, "")
	if err != nil {
		return err
	}
	defaults, err := os.ReadFile(h.ConfigFile())
	if err != nil {
		return err
	}
	settings := strings.Replace(string(defaults), "\nlimits:\n", fmt.Sprintf("\nlimits:\n  requests_in_flight: %d\n", MaxInFlight), 1)
	operation, err := lp.service.bind(cmp.Or(lp.contract, contract+keepTrying), h.SecretsDir())
	if err == nil && lp.api != "" {
		lp.token, err = issueProducerToken(h)
	}
	return errors.Join(err, os.WriteFile(h.ConfigFile(), []byte(settings+lp.settings), 0o600),
		os.WriteFile(filepath.Join(lp.data, "operations", "charge.yaml"), []byte(operation), 0o600))
}

// start starts the node on free ports, so that it leaves the default ports to a real node.
func (lp *ledgerPipeline) start(ctx context.Context) (err error) {
	if lp.program != "" {
		lp.process, err = child.Serve(ctx, lp.program, nil, "--data", lp.data, "--listen", anyPort, "--console", anyPort, "--api="+lp.api)
		if err == nil {
			lp.ready = lp.process.Ready
		}
		return err
	}
	o := lp.inProcess
	o.Data, o.Listen, o.API, o.ShutdownBudget = lp.data, anyPort, lp.api, stopTimeout
	o.Marks = site.NoMarks
	if lp.node, err = embedded.Start(ctx, o); err == nil {
		lp.ready = lp.node.Ready()
	}
	return err
}

func (lp *ledgerPipeline) seedFile(who events.Principal) string {
	return filepath.Join(lp.data, "keys", string(who)+".nk")
}

// connect dials the operator's and the producer's clients.
func (lp *ledgerPipeline) connect() (err error) {
	if lp.operator, err = client.Dial(lp.ready.NATSURL, lp.seedFile(operator), home.DefaultTenant, operator); err != nil {
		return err
	}
	lp.producers, err = dialProducers(lp.ready.NATSURL, lp.seedFile(producer))
	return err
}

// openTask connects, and opens the task that the effects are charged to.
func (lp *ledgerPipeline) openTask(ctx context.Context) error {
	if err := lp.connect(); err != nil {
		return err
	}
	_, err := lp.operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: taskID, Limits: lp.limits, Budgets: events.Amounts{"usd_cents": events.MaxAmount, "effects": events.MaxAmount},
		Holders: []events.Actor{events.ActorOf(home.DefaultTenant, producer)}, ExpiresAt: events.InstantOf(time.Now().Add(24 * time.Hour)).String()})
	return err
}

// dialProducers opens several connections for the same producer.
func dialProducers(url, seedFile string) ([]*client.Client, error) {
	var out []*client.Client
	for range producerConnections {
		c, err := client.Dial(url, seedFile, home.DefaultTenant, producer)
		if err != nil {
			closeAll(out)
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

func closeAll(clients []*client.Client) {
	for _, c := range clients {
		c.Close()
	}
}

// logUsage is the size of the log.
type logUsage struct{ entries, bytes int64 }

func (lp *ledgerPipeline) clients() []*client.Client { return lp.producers }

func (lp *ledgerPipeline) usage(ctx context.Context) (logUsage, error) {
	s, err := lp.operator.Status(ctx)
	return logUsage{entries: int64(s.Seq), bytes: s.Usage.LogBytes}, err
}

// checkSettled waits until the ledger has exactly the given number of effects and all of them are
// settled. It then verifies that each effect was sent exactly once (invariant B2).
func (lp *ledgerPipeline) checkSettled(ctx context.Context, effects int) error {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	for {
		s, err := lp.operator.Status(ctx)
		if err != nil {
			return err
		}
		if s.Effects[wire.StateSettled] == int64(effects) && s.Usage.EffectRecords == int64(effects) {
			break
		}
		if !wait.For(ctx, pollInterval) {
			return fmt.Errorf("only %d of %d effects were settled: %w", s.Effects[wire.StateSettled], effects, context.Cause(ctx))
		}
	}
	return lp.service.checkSends(effects)
}

// kill closes the clients, and kills the node if it is a child process.
func (lp *ledgerPipeline) kill() {
	closeAll(lp.producers)
	if lp.operator != nil {
		lp.operator.Close()
	}
	lp.operator, lp.producers = nil, nil
	if lp.process != nil {
		lp.process.Kill()
	}
}

func (lp *ledgerPipeline) close(ctx context.Context) error {
	defer lp.service.close()
	lp.kill()
	if lp.node == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return lp.node.Stop(ctx)
}
