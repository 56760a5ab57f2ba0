package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// withCrossAccountAPI turns generated accounts into those of 0.10.0, which serves the API in the
// log's account.
func withCrossAccountAPI(accounts string) string {
	answer := regexp.MustCompile(`(?s)      # effectd answer\n.*?}}\n`).FindString(accounts)
	accounts = strings.Replace(strings.Replace(accounts, answer, "", 1), "    users: [\n", "    users: [\n"+answer, 1)
	accounts = regexp.MustCompile(`(?m)^.*\.probe\..*\n`).ReplaceAllString(accounts, "")
	for subject, options := range map[string]string{"effects.api.>": `, threshold: "11m0s"`, wire.AuthorityPattern: "", "$SRV.>": ", response_type: stream"} {
		accounts = strings.Replace(accounts, "exports: [\n", fmt.Sprintf("exports: [\n{service: %q, accounts: [EFFECTD_USERS]%s}\n", subject, options), 1)
		accounts = strings.Replace(accounts, "imports: [\n", fmt.Sprintf("imports: [\n{service: {account: EFFECTD, subject: %q}}\n", subject), 1)
	}
	return accounts
}

// A ledger runs on servers with the configuration of 0.10.0, for which `doctor` fails. One reload of
// each server cures that, and another undoes it, while the node runs.
func TestReloadMovesAPIIntoUsersAccount(t *testing.T) {
	t.Parallel()
	const settings = "max_payload: 2MB\njetstream {\n}"
	c, x := startRunningCluster(t), &sharedNATSFixture{T: t, dir: filepath.Join(t.TempDir(), "data")}
	current := x.runCommand("nats-config", "--accounts-only").want(t, 0).out
	load := func(accounts string, servers ...int) {
		c.configure(settings, "accounts {\n"+shopAccount+"\n"+accounts+"}")
		for _, i := range servers {
			c.reload(i, 1)
		}
	}
	c.servers.AwaitMetaLeader(3)
	load(withCrossAccountAPI(current), 0, 1, 2, 0, 1, 2)
	writeFileInDir(t, x.dir, "effectd.yaml", longFailoverTimeoutConfig)
	flags := []string{"--nats", c.servers[0].ClientURL(), "--nkey", x.keyPath("ledger.nk")}
	eventually(t, "init succeeds", func() bool { return x.runCommand(append([]string{"init"}, flags...)...).code == 0 })
	setUpChargeService(t, x.dir)
	serve(t, x.dir, flags...)
	x.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	keyless := filepath.Join(t.TempDir(), "joined")
	effectd(t, append([]string{"join", "--data", keyless}, flags...)...).want(t, 0)

	wantServed := func(step string) {
		t.Helper()
		for _, s := range c.servers {
			user := mustGet(client.Open(t.Context(), client.Config{URL: s.ClientURL(), KeyFile: x.keyPath("producer.nk")}))(t)
			awaitReconnect(t, user)
			user.Close()
		}
		x.charge(step)
		x.runCommand("submit", "--queue", "-t", "shop", "-o", "charge", "--run-id", "queued", "--step", step, `{"account":"a","amount":1}`).want(t, 0)
		x.runCommand("get", "--as", "producer", "--run-id", "queued", "--step", step, "--wait", "terminal").want(t, 0)
	}
	wantServed("old")
	x.runCommand("doctor").want(t, 1).wantStdout(t, "on NATS server s0, s1, s2, the API is served in the log's account", "effectd nats-config", "5 of 5 users")
	effectd(t, append([]string{"doctor", "--data", keyless}, flags...)...).want(t, 1).wantStdout(t, "the API is served in the log's account")

	load(current, 0, 1)
	x.runCommand("doctor").want(t, 1).wantStdout(t, "on NATS server s2, the API")
	load(current, 2)
	wantServed("new")
	x.runCommand("doctor").want(t, 0).wantStdout(t, "5 of 5 users")

	load(withCrossAccountAPI(current), 0, 1, 2)
	wantServed("rolled-back")
}

// In both layouts, `doctor` finds a user with the right permissions in the log's account.
func TestDoctorFindsUserInLogAccount(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(string) string{"current": func(s string) string { return s }, "0.10.0": withCrossAccountAPI} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := &sharedNATSFixture{T: t, dir: t.TempDir()}
			config := edit(x.runCommand("nats-config", "--store", t.TempDir()).want(t, 0).out)
			producer := regexp.MustCompile(`(?s)      # main/producer,.*?}}\n`).FindString(config)
			config = strings.Replace(strings.Replace(config, producer, "", 1), "    users: [\n", "    users: [\n"+producer, 1)
			o := &server.Options{}
			if err := o.ProcessConfigString(config + longAuthTimeoutConfig); err != nil {
				t.Fatal(err)
			}
			writeFileInDir(t, x.dir, "effectd.yaml", singleReplicaConfig)
			url := testkit.StartNATS(t, o).ClientURL()
			x.runCommand("init", "--nats", url).want(t, 0)
			r := x.runCommand("doctor", "--nats", url).want(t, 1).wantStdout(t, "main/producer is in the same NATS account as the log")
			if n := strings.Count(r.out, "same NATS account"); n != 1 {
				t.Errorf("users in the log's account = %d, want 1\n%s", n, r.out)
			}
		})
	}
}

// Each sample publishes again after the acknowledgement of another stream.
func TestSamplesCheckAcknowledgedStream(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, sample := range [][2]string{{"nats.go", "pay"}, {"nats.go", "follow"}, {"nats.js", "follow"}, {"nats.js", "orders"}} {
		t.Run(sample[0]+" "+sample[1], func(t *testing.T) {
			t.Parallel()
			l := newPlainLedger(t, t.TempDir())
			l.effectd("nats-config")
			keyFile := filepath.Join(l.data, "keys", "producer.nk")
			s := testkit.StartNATS(t, &server.Options{Nkeys: []*server.NkeyUser{{Nkey: mustGet(home.PublicKeyOf(keyFile))(t)}}, AuthTimeout: 60})
			queue := s.Connect(mustGet(nats.NkeyOptionFromSeed(keyFile))(t))
			var published atomic.Int64
			_, err := queue.Subscribe(wire.RequestsSubject("main", "producer"), func(m *nats.Msg) {
				stream := wire.RequestStream
				if published.Add(1) == 1 {
					stream = "ORDERS"
				}
				_ = m.Respond(fmt.Appendf(nil, `{"stream":%q,"seq":1}`, stream))
			})
			if err := errors.Join(err, queue.FlushTimeout(waitTimeout)); err != nil {
				t.Fatal(err)
			}
			shop := testkit.StartNATS(t, &server.Options{JetStream: true, StoreDir: t.TempDir()})
			js := shop.ConnectJetStream()
			mustGet(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}))(t)
			mustGet(js.Publish(t.Context(), "orders", []byte(`{"id":"one","account":"a","amount":1}`)))(t)
			l.url, l.env = s.ClientURL(), []string{"ORDERS_URL=" + shop.ClientURL()}
			args := []string{"one"}
			if sample[1] == "pay" {
				args = []string{"-server", l.url, "-count", "1"}
			}
			p := l.start(l.program(sample[0], sample[1]), args...)
			p.await("a second publish", func() bool { return published.Load() >= 2 })
		})
	}
}
