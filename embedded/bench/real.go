package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// unlimitedConfigYAML is the scratch ledger's effectd.yaml. It sets the limits so high that the
// benchmark never reaches them.
const unlimitedConfigYAML = `limits:
  effect_records: 100000000
  live_bytes: 1024GiB
  log_bytes: 64GiB
  prepared_per_principal: 1000000
  requests_in_flight: 4096
spool_bytes: 1GiB
`

const (
	taskID   events.TaskID    = "bench"
	producer events.Principal = "producer"
	operator events.Principal = "operator"

	stopTimeout  = 30 * time.Second
	pollInterval = 10 * time.Millisecond
)

// ledgerPipeline is a scratch ledger with its node and client connections.
type ledgerPipeline struct {
	node    *embedded.Node
	service *stubAdapter
	// If web is set, effects are sent to that server with the real HTTP adapter.
	web       *webService
	api       string             // if set, the address of the HTTP API
	limits    []events.TaskLimit // the task's limits
	operator  *client.Client
	producers []*client.Client
	contract  string           // if set, replaces the operation file
	settings  string           // additional lines of effectd.yaml
	without   embedded.Options // features to disable; only NoFeed and NoMetrics are used
}

// openLedgerPipeline creates a ledger in an empty directory and starts its node.
func openLedgerPipeline(ctx context.Context, dir string, sent func(events.EffectID)) (*ledgerPipeline, error) {
	return openCustomLedgerPipeline(ctx, dir, &ledgerPipeline{service: &stubAdapter{sent: sent}})
}

func openCustomLedgerPipeline(ctx context.Context, dir string, r *ledgerPipeline) (*ledgerPipeline, error) {
	if err := r.open(ctx, filepath.Join(dir, "data")); err != nil {
		return nil, errors.Join(fmt.Errorf("scratch ledger: %w", err), r.close(ctx))
	}
	return r, nil
}

func (lp *ledgerPipeline) open(ctx context.Context, data string) error {
	if _, err := embedded.Init(ctx, embedded.InitOptions{Data: data}); err != nil {
		return err
	}
	operationFile, adapter := cmp.Or(lp.contract, contract), dispatcher.Adapter(lp.service)
	if lp.web != nil {
		sender := dispatcher.NewHTTP(time.Now)
		sender.RootCAs = lp.web.roots
		operationFile, adapter = lp.web.contract, sender
	}
	for name, text := range map[string]string{"effectd.yaml": unlimitedConfigYAML + lp.settings, "operations/charge.yaml": operationFile} {
		if err := os.WriteFile(filepath.Join(data, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	var err error
	lp.node, err = embedded.Start(ctx, embedded.Options{Data: data, Listen: "127.0.0.1:0", API: lp.api, ShutdownBudget: stopTimeout, NoFeed: lp.without.NoFeed, NoMetrics: lp.without.NoMetrics,
		Adapters: map[string]dispatcher.Adapter{operation.KindHTTP: adapter}})
	if err != nil {
		return err
	}
	return lp.connect(ctx, data, lp.node.Ready().NATSURL)
}

// connect dials the operator's and the producer's clients, and opens the task that the effects are
// charged to.
func (lp *ledgerPipeline) connect(ctx context.Context, data, url string) (err error) {
	seed := func(who events.Principal) string { return filepath.Join(data, "keys", string(who)+".nk") }
	if lp.operator, err = client.Dial(url, seed(operator), home.DefaultTenant, operator); err != nil {
		return err
	}
	if lp.producers, err = dialProducers(url, seed(producer)); err != nil {
		return err
	}
	_, err = lp.operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: taskID, Limits: lp.limits, Budgets: events.Amounts{"usd_cents": events.MaxAmount, "effects": events.MaxAmount},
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
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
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
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("only %d of %d effects were settled: %w", s.Effects[wire.StateSettled], effects, context.Cause(ctx))
		}
	}
	if sends := lp.service.sends.Load(); sends != int64(effects) {
		return fmt.Errorf("expected %d sends (one per effect), got %d", effects, sends)
	}
	return nil
}

func (lp *ledgerPipeline) close(ctx context.Context) error {
	closeAll(lp.producers)
	if lp.operator != nil {
		lp.operator.Close()
	}
	if lp.node == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return lp.node.Stop(ctx)
}
