// Package effectdtest starts a ledger for a Go test of a producer.
//
//	ledger := effectdtest.Start(t, effectdtest.Options{
//		Operations:   []string{"testdata/pay.yaml"},
//		Replacements: map[string]string{"https://bank.example.org": bank.URL},
//		Secrets:      map[string]string{"BANK_TOKEN": "test-token"},
//	})
//
// The node runs inside the test's process, listens only on loopback, and has the default policy.
// It really sends its effects, so direct every operation to a fake service. Each ledger has its
// own directory and ports, so tests can run in parallel.
//
// All exported names of this package keep working in later releases.
package effectdtest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	freeLoopbackPort = "127.0.0.1:0"
	taskLifetime     = 365 * 24 * time.Hour
	// shutdownBudget is short, because nobody reads the result of a send that outlasts its test.
	shutdownBudget = 100 * time.Millisecond
)

// Options configures [Start]. Only Operations is required.
type Options struct {
	// Operations has the paths of operation files, or of directories that contain them.
	Operations []string
	// Replacements maps texts in those files, such as a service's URL, to the texts that the ledger
	// loads instead. The files stay unchanged. A text that no file contains fails the test, because
	// the real service might get the requests otherwise.
	Replacements map[string]string
	// Secrets has the value of every secret that the operations list. The node ignores the
	// environment, which may have real credentials.
	Secrets map[string]string
	// Task is the ID of the task that the producer holds. It defaults to "default", which
	// [client.Once] uses.
	Task string
	// Budgets limits that task. A unit that it omits has the largest possible budget.
	Budgets events.Amounts
}

// A Ledger is a running ledger that belongs to one test.
type Ledger struct {
	// Client is connected as "main/producer". Its Conn method returns a nats.go connection, which
	// can also publish to the request queue.
	Client *client.Client
	// NATSURL and KeyFile are for a producer that connects by itself. It needs the inbox prefix
	// "_INBOX.main.producer".
	NATSURL, KeyFile string
	// Data is the data directory. Pass it to [client.Open] to act as "operator" or "auditor".
	Data string

	apiURL string
}

// WebhookURL returns the URL at which the node accepts an operation's webhooks.
func (l *Ledger) WebhookURL(operation string) string {
	return l.apiURL + "/hooks/" + url.PathEscape(operation)
}

// Start creates a ledger with the given operations, starts its node, opens a task and connects a
// client. It fails the test if any of that is impossible. The node's warnings go to the test's
// output. When the test ends, the node stops and its data is deleted.
func Start(t testing.TB, o Options) *Ledger {
	t.Helper()
	l, err := start(t, o)
	if err != nil {
		t.Fatalf("effectdtest: %v", err)
	}
	return l
}

func start(t testing.TB, o Options) (*Ledger, error) {
	// The test's context ends before its cleanups run, and those may still use the ledger.
	ctx, data := context.WithoutCancel(t.Context()), filepath.Join(t.TempDir(), "effectd-data")
	contracts, err := compileOperations(o)
	if err != nil {
		return nil, err
	}
	if _, err := embedded.Init(ctx, embedded.InitOptions{Data: data}); err != nil {
		return nil, fmt.Errorf("create the ledger: %w", err)
	}
	if err := writeOperations(filepath.Join(data, "operations"), contracts); err != nil {
		return nil, err
	}
	node, err := startNode(ctx, t, data, o.Secrets)
	if err != nil {
		return nil, fmt.Errorf("start the node: %w", err)
	}
	if err := openTask(ctx, data, o, contracts); err != nil {
		return nil, fmt.Errorf("open the task: %w", err)
	}
	ready := node.Ready()
	l := &Ledger{NATSURL: ready.NATSURL, KeyFile: filepath.Join(data, "keys", "producer.nk"), Data: data, apiURL: ready.APIURL}
	if l.Client, err = client.Open(ctx, client.Config{URL: l.NATSURL, KeyFile: l.KeyFile}); err != nil {
		return nil, err
	}
	t.Cleanup(l.Client.Close)
	return l, nil
}

func startNode(ctx context.Context, t testing.TB, data string, secrets map[string]string) (*embedded.Node, error) {
	private := site.Private{Secrets: map[string]string{}} // nil would select the environment
	maps.Copy(private.Secrets, secrets)
	var level slog.LevelVar
	level.Set(slog.LevelWarn)
	node, err := embedded.Start(ctx, embedded.Options{Data: data, Marks: site.NoMarks, Listen: freeLoopbackPort, API: freeLoopbackPort, ShutdownBudget: shutdownBudget,
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: &level})), Private: private})
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() {
		level.Set(slog.LevelError + 1) // a stop warns about unfinished work, which is being deleted
		if err := node.Stop(ctx); err != nil {
			t.Errorf("effectdtest: stop the node: %v", err)
		}
	})
	return node, nil
}

func openTask(ctx context.Context, data string, o Options, contracts []*operation.Contract) error {
	budgets := events.Amounts{aggregate.UnitEffects: events.MaxAmount}
	for _, c := range contracts {
		for _, unit := range c.Units {
			budgets[unit] = events.MaxAmount
		}
	}
	for unit, amount := range o.Budgets {
		if _, isUsed := budgets[unit]; !isUsed {
			return fmt.Errorf("no operation has a cost in %q; correct Options.Budgets", unit)
		}
		budgets[unit] = amount
	}
	operator, err := client.Open(ctx, client.Config{Data: data, User: "operator"})
	if err != nil {
		return err
	}
	defer operator.Close()
	_, err = operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: cmp.Or(events.TaskID(o.Task), wire.DefaultTask), Budgets: budgets,
		Holders: []events.Actor{"main/producer"}, ExpiresInMS: taskLifetime.Milliseconds()})
	return err
}
