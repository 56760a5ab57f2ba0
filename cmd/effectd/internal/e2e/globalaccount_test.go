package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// stepBlockPattern matches a code block in a numbered step.
var stepBlockPattern = regexp.MustCompile("(?ms)^   ```text\n(.*?)^   ```$")

// An appServer is a single server or a cluster that serves an application, and later also a ledger.
type appServer struct {
	*sharedNATSFixture
	configDir string
	routes    []string // one for each server
	servers   []*testkit.NATS
	login     string // the part of the application's URL before the host
}

func newAppServer(t *testing.T, size int, login string) *appServer {
	a := &appServer{sharedNATSFixture: &sharedNATSFixture{T: t, dir: filepath.Join(t.TempDir(), "data")}, configDir: t.TempDir(), login: login}
	for range size {
		a.routes = append(a.routes, fmt.Sprint("127.0.0.1:", porttest.Free(t)))
	}
	accounts := a.runCommand("nats-config", "--accounts-only").want(t, 0).out
	if !strings.HasPrefix(accounts, "# WARNING") {
		t.Errorf("the accounts begin with %.40q, want the warning", accounts)
	}
	writeFileInDir(t, a.configDir, "effectd-accounts.conf", accounts)
	return a
}

func (a *appServer) configure(i int, access string) (*server.Options, error) {
	config := fmt.Sprintf("server_name: s%d\nlisten: \"127.0.0.1:-1\"\nhttp: \"127.0.0.1:-1\"\nmax_payload: 2MB\njetstream {store_dir: %q, sync_interval: always}\n%s\n",
		i, filepath.Join(a.configDir, fmt.Sprint(i)), access)
	if len(a.routes) > 1 {
		config += fmt.Sprintf("cluster {name: app, pool_size: -1, listen: %q, routes: [nats://%s]}\n", a.routes[i], strings.Join(a.routes, ", nats://"))
	}
	if !strings.Contains(access, "authorization") {
		config += longAuthTimeoutConfig
	}
	return server.ProcessConfigFile(writeFileInDir(a.T, a.configDir, fmt.Sprint(i, ".conf"), config))
}

// restart stops all servers, and starts them with other users and accounts.
func (a *appServer) restart(access string) {
	a.Helper()
	for _, s := range a.servers {
		s.Stop()
	}
	a.servers = nil
	for i := range a.routes {
		o, err := a.configure(i, access)
		if err != nil {
			a.Fatal(err)
		}
		a.servers = append(a.servers, testkit.StartNATS(a.T, o))
	}
	if len(a.servers) > 1 {
		testkit.Cluster(a.servers).AwaitMetaLeader(len(a.servers))
	}
}

func (a *appServer) appURL() string {
	return strings.Replace(a.servers[0].ClientURL(), "//", "//"+a.login, 1)
}

// connectApp connects as the application, until the test ends.
func (a *appServer) connectApp(timeout time.Duration) (jetstream.JetStream, error) {
	nc, err := nats.Connect(a.appURL(), nats.Timeout(waitTimeout), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	a.Cleanup(nc.Close)
	return jetstream.New(nc, jetstream.WithDefaultTimeout(timeout))
}

func (a *appServer) findOrders() error {
	js, err := a.connectApp(waitTimeout)
	if err == nil {
		_, err = js.Stream(a.Context(), "ORDERS")
	}
	return err
}

// wantOrdersServed checks that the application's consumer gets the two old orders and a new one. A
// cluster answers only after its elections.
func (a *appServer) wantOrdersServed() {
	a.Helper()
	js, err := a.connectApp(5 * time.Second)
	if err != nil {
		a.Fatal(err)
	}
	eventually(a.T, "the stream accepts an order", func() bool {
		_, err := js.Publish(a.Context(), "order", []byte("third"), jetstream.WithMsgID("third"))
		return err == nil
	})
	got := map[string]bool{}
	eventually(a.T, "the consumer has delivered all orders", func() bool {
		worker, err := js.Consumer(a.Context(), "ORDERS", "worker")
		if err != nil {
			return false
		}
		if m, err := worker.Next(jetstream.FetchMaxWait(5 * time.Second)); err == nil {
			got[string(m.Data())] = true
		}
		return got["first"] && got["second"] && got["third"]
	})
}

// The manual's steps keep an application's users, streams and consumers, however its clients
// connect. Without them, it has the documented symptom (specification section 12).
func TestManualKeepsApplicationOfServerWithoutAccounts(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const (
		web        = "{user: web, password: web}"
		list       = "authorization {timeout: 60, users: [" + web + "]}\n"
		include    = "include effectd-accounts.conf\n"
		system     = "SYS {users: [{user: sys, password: sys}]}\n"
		notEnabled = "JetStream not enabled for account"
	)
	page := readDocPage(t, "nats-servers.md")
	block := func(words string) string {
		blocks := stepBlockPattern.FindAllStringSubmatch(page, -1)
		i := slices.IndexFunc(blocks, func(m []string) bool { return strings.Contains(m[1], words) })
		if i < 0 {
			t.Fatalf("the page has no step with %q", words)
		}
		return blocks[i][1]
	}
	backup, accounts, restore := block("backup account"), strings.Replace(block("APP {"), "…", web, 1), block("restore account")
	for name, c := range map[string]struct {
		size                       int
		before, other, login       string // other holds the existing accounts
		after, laterLogin, symptom string
	}{
		"users":        {size: 1, before: list, login: "web:web@", laterLogin: "web:web@", symptom: notEnabled},
		"system":       {size: 1, before: list + "system_account: SYS\n", other: system, login: "web:web@", after: "system_account: SYS", laterLogin: "web:web@", symptom: notEnabled},
		"no_auth_user": {size: 1, before: list + "no_auth_user: web\n", after: "no_auth_user: web", symptom: notEnabled},
		"open":         {size: 1, after: "no_auth_user: web", symptom: "Authorization Violation"},
		"one user":     {size: 1, before: "authorization {timeout: 60, user: web, password: web}\n", login: "web:web@", laterLogin: "web:web@", symptom: "a single user/pass"},
		"token":        {size: 1, before: "authorization {timeout: 60, token: web}\n", login: "web@", laterLogin: "web:web@", symptom: "a token"},
		"cluster":      {size: 3, before: list, login: "web:web@", laterLogin: "web:web@"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, u := newAppServer(t, c.size, c.login), newNATSUser(t)
			asApp := func(script string) string { return u.sh("export NATS_URL=" + a.appURL() + "\n" + script) }
			before := c.before
			if c.other != "" {
				before += "accounts {\n" + c.other + "}"
			}
			a.restart(before)
			asApp(fmt.Sprintf(`nats stream add ORDERS --subjects order --replicas %d --defaults; nats consumer add ORDERS worker --pull --defaults
				nats req order first; nats req order second`, c.size))

			if c.symptom != "" {
				careless := c.before + "accounts {\n" + c.other + include + "}"
				_, err := a.configure(0, careless)
				if err == nil {
					a.restart(careless)
					err = a.findOrders()
				}
				if !strings.Contains(fmt.Sprint(err), c.symptom) {
					t.Errorf("error without the steps = %v, want %q", err, c.symptom)
				}
				a.restart(before)
			}

			asApp(backup)
			moved := func(more string) string {
				return strings.Replace(accounts, "accounts {", "accounts {\n"+c.other+more, 1) + c.after
			}
			a.login = c.laterLogin
			a.restart(moved(""))
			asApp(restore)
			eventually(t, "every replica has the orders and the consumer", func() bool {
				return !slices.ContainsFunc(a.servers, func(s *testkit.NATS) bool {
					stored, err := s.Jsz(nil)
					return err != nil || stored.Messages != 2 || stored.Consumers != 1
				})
			})
			a.restart(moved(include))
			a.wantOrdersServed()
			if name == "users" {
				a.wantLedgerRunsThroughContext(u)
			}
		})
	}
}

// wantLedgerRunsThroughContext creates and serves the ledger with a context that has the ledger's
// key.
func (a *appServer) wantLedgerRunsThroughContext(u natsUser) {
	a.Helper()
	u.sh("nats context add ledger --inbox-prefix _INBOX._.ledger --server " + a.servers[0].ClientURL() + " --nkey '" + a.keyPath("ledger.nk") + "'")
	writeFileInDir(a.T, a.dir, "effectd.yaml", singleReplicaConfig)
	u.sh(contextCommands(u.effectd("init", "--data", a.dir, "--nats-context", "ledger").want(a.T, 0).err))
	invocation{env: map[string]string{"XDG_CONFIG_HOME": u.config}}.serve(a.T, a.dir, "--nats-context", "ledger")
	u.wantOutput("nats --context effectd-producer req effects.api.main.producer.ledger.status '{}'", `"ledger_id"`)
	u.effectd("join", "--data", filepath.Join(a.TempDir(), "second"), "--nats-context", "ledger").want(a.T, 0)
	if err := a.findOrders(); err != nil {
		a.Errorf("the application's stream beside the ledger: %v, want no error", err)
	}
}
