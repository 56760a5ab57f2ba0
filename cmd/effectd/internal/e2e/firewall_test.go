package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// startFirewall forwards to the URL that target returns for each connection.
func startFirewall(t *testing.T, target func() string) (p *testkit.Proxy, url string) {
	scheme, _, _ := strings.Cut(target(), "://")
	p = testkit.StartProxyFunc(t, func() string { return strings.TrimPrefix(target(), scheme+"://") }, 0)
	return p, scheme + "://" + p.Address
}

// Each program prints the steps that it learns of.
const (
	typeScriptFollower = `(async () => {
		const client = await require(process.argv[1]).open({ url: process.env.NATS_URL, keyFile: "effectd-data/keys/producer.nk" });
		(async () => { // fills the socket's buffer once a ping is unanswered
			for await (const { pendingPings } of client.nats.status()) {
				if (pendingPings === 2) for (let i = 0; i < 100; i++) client.call("effect.get", { effect_id: "e".repeat(200_000) }).catch(() => {});
			}
		})();
		for await (const page of client.changes()) console.log(page.items.map((effect) => effect.causal_id).join());
	})()`
	pythonFollower = `import effectd, sys
for page in effectd.Client(*sys.argv[1:]).changes(): print([effect["causal_id"] for effect in page.items], flush=True)`
)

// Every client and sample goes on after a firewall has forgotten its connection, and after an outage.
// Only the soak tier judges the time.
func TestClientsOutlastFirewallAndOutage(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startPlainLedger(t, "")
	l.effectd("task", "open", "ticks", "--budget", "notes=1000", "--holder", "main/producer")
	token := strings.TrimSpace(l.effectd("user", "token", "producer"))
	overNATS, natsURL := startFirewall(t, func() string { node, _ := nodefile.Read(l.data); return node.NATSURL })
	overHTTP, apiURL := startFirewall(t, func() string { node, _ := nodefile.Read(l.data); return node.APIURL })
	l.url, l.env = natsURL, []string{"PYTHONPATH=" + mustGet(filepath.Abs(pythonClientDir+"/src"))(t)}
	fetchAsAuditor(t, l.data, 1)             // waits for the consumer
	second := newPlainLedger(t, t.TempDir()) // each producer needs its own state.json
	second.url = l.url
	if err := os.Symlink(l.data, second.data); err != nil {
		t.Fatal(err)
	}
	consumer := l.start(l.program("nats.js", "consume"))
	programs := map[string]*plainProcess{
		"feed.go":    l.start(l.program("nats.go", "feed"), "1"),
		"feed.mjs":   l.start(l.program("nats.js", "feed"), "1"),
		"follow.go":  l.start(l.program("nats.go", "follow")),
		"follow.mjs": second.start(second.program("nats.js", "follow")),
		"TypeScript": l.start([]string{"node", "--eval", typeScriptFollower, setUpNodeJSProject(t)}),
		"Python":     l.start([]string{findPythonInterpreter(t, "client"), "-c", pythonFollower, apiURL, token}),
		"watch":      l.start([]string{testkit.Effectd(t), "watch", "--json", "--nats", l.url, "--nkey", "effectd-data/keys/auditor.nk", "--as", "main/auditor"}),
	}
	open := func(cfg client.Config) *client.Client {
		c := mustGet(client.Open(t.Context(), cfg))(t)
		t.Cleanup(c.Close)
		return c
	}
	key := filepath.Join(l.data, "keys", "producer.nk")
	idle, busy := open(client.Config{URL: l.url, KeyFile: key}), open(client.Config{URL: l.url, KeyFile: key})
	clients := []*client.Client{idle, busy, open(client.Config{APIURL: apiURL, Token: token})}

	// wantProgress submits steps whose names begin with the phase, until every client has seen one.
	wantProgress := func(phase string) {
		began, steps := time.Now(), 0
		var answered atomic.Int64
		for _, c := range clients {
			go func() {
				if _, err := c.Step(t.Context(), "notes", phase); err == nil {
					answered.Add(1)
				}
			}()
		}
		await := func(name string, p *plainProcess, ok func() bool) {
			p.await(name+" has seen the phase "+phase, func() bool {
				if time.Since(began) > time.Duration(steps)*time.Second {
					steps++
					step := fmt.Sprint(phase, steps)
					l.effectd("submit", "-t", "ticks", "-o", "note", "--run-id", "notes", "--step", step, `{"name": "`+step+`", "text": "x"}`)
				}
				return ok()
			})
			t.Logf("%s: %s within %v", phase, name, time.Since(began))
		}
		for name, p := range programs {
			await(name, p, func() bool { return strings.Contains(p.output.String(), phase) })
		}
		await("consume.mjs", consumer, func() bool {
			return runChildProgram(t, "grep", "-rqs", phase, filepath.Join(l.dir, "events")).code == 0
		})
		eventually(t, "the Go clients have a reply", func() bool { return int(answered.Load()) == len(clients) })
		t.Logf("%s: Go within %v", phase, time.Since(began))
	}
	wantProgress("at-first")

	overNATS.Forget()
	overHTTP.Forget()
	var lost sync.WaitGroup
	lost.Go(func() { idle.Get(t.Context(), wire.GetRequest{EffectID: "e", TimeoutMS: waitTimeout.Milliseconds()}) })
	for range 100 { // these fill the socket's buffer
		lost.Go(func() {
			busy.Get(t.Context(), wire.GetRequest{EffectID: events.EffectID(strings.Repeat("e", 200<<10))})
		})
	}
	began := time.Now()
	wantProgress("after-firewall")
	lost.Wait()
	if got, want := time.Since(began), tiertest.Pick(0, waitTimeout/2, 30*time.Second); got > want {
		t.Errorf("the clients recovered after %v, want at most %v", got, want)
	}

	l.node.signalAndWait(t, syscall.SIGTERM)
	time.Sleep(25 * time.Second) // by default, nats.js gives up after 20 seconds
	l.serve()
	wantProgress("after-outage")
}
