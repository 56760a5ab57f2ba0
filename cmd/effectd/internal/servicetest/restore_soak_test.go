//go:build system || soak

package servicetest

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	backupURL = "s3://private/backup"

	// The limits in docs/operations/capacity.md.
	maxMemoryBytes  = 256 << 20
	maxRestoreBytes = 320 << 20
)

// A paidLedger is a running ledger with its backup and archive in object storage.
type paidLedger struct {
	*testNode
	store       apiClient
	service     *relay
	kill        func()
	producerKey string // a copy outside of the data directory
	paid        int
}

func startPaidLedger(t *testing.T, store apiClient) *paidLedger {
	l := &paidLedger{store: store, service: newRelay(t, &cardService{}, nil)}
	plain := editContract(t, readBundledContract(t, "card-payment"), cardServiceURL, l.service.url)
	l.testNode = newNode(t, map[string]string{"PAYMENTS_KEY": cardServiceAPIKey}, plain,
		editContract(t, plain, "name: card-payment", "name: protected-payment")+"\npayload: protected\n")
	l.env = []string{"AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL=" + store.base, "AWS_ACCESS_KEY_ID=" + s3Secrets["S3_ACCESS_KEY_ID"],
		"AWS_SECRET_ACCESS_KEY=" + s3Secrets["S3_SECRET_ACCESS_KEY"], "EFFECTD_ROOT_KEY=" + strings.Repeat("a", 32)}
	l.timeout = 30 * time.Minute
	writeFile(t, l.dir, "effectd.yaml", "limits: {profile: service}\nbackup: "+backupURL+"\nbackup_every: 1s\narchive: {dir: s3://private/archive}\n")
	l.mustRun("archive", "enable")
	l.kill = l.serve()
	l.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "10h", "--budget", "usd_cents=1000000", "--budget", "effects=1000000")
	l.producerKey = writeFile(t, t.TempDir(), "producer.nk", string(must(os.ReadFile(filepath.Join(l.dir, "keys", "producer.nk")))(t)))
	return l
}

// request makes every `stride`th of the requests from `first` up to `end`, and waits for them to
// succeed. One in five has a protected payload.
func (l *paidLedger) request(n *testNode, first, end, stride int) {
	t := l.t
	t.Helper()
	c := must(client.Open(t.Context(), client.Config{Data: n.dir, KeyFile: l.producerKey}))(t)
	defer c.Close()
	var taken atomic.Int64
	group, ctx := errgroup.WithContext(t.Context())
	for range 64 {
		group.Go(func() error {
			for {
				i := first + int(taken.Add(1)-1)*stride
				if i >= end {
					return nil
				}
				r := client.Request{Task: "work", Run: fmt.Sprint("run-", i/100), Step: strconv.Itoa(i), Operation: "card-payment", Payload: map[string]any{"customer": "erin", "amount": 1}}
				if i%5 == 0 {
					r.Operation = "protected-payment"
				}
				limited, cancel := context.WithTimeout(ctx, waitTimeout)
				result, err := c.Do(limited, r)
				cancel()
				if settled, ok := result.(client.Settled); !ok || settled.Outcome != events.OutcomeSucceeded {
					return errors.Join(fmt.Errorf("request %d: result = %v, want success", i, result), err)
				}
			}
		})
	}
	check(t, group.Wait())
}

// payAndArchive sends more effects, and archives the whole log, which waits for the backup.
func (l *paidLedger) payAndArchive(effects int) {
	l.t.Helper()
	l.request(l.testNode, l.paid, l.paid+effects, 1)
	l.paid += effects
	l.mustRun("archive", "run", "--keep", "0s")
}

func (l *paidLedger) newEmptyNode() *testNode {
	return &testNode{t: l.t, dir: filepath.Join(l.t.TempDir(), "new"), env: l.env, timeout: l.timeout}
}

func (l *paidLedger) wantSends(count int) {
	l.t.Helper()
	if writes, _ := l.service.counts(); writes != count {
		l.t.Errorf("the service received %d requests, want %d", writes, count)
	}
}

// wantWorking checks that a restored ledger sends nothing for old requests, and sends a new one.
func (l *paidLedger) wantWorking(n *testNode, stride int) {
	l.t.Helper()
	check(l.t, os.MkdirAll(filepath.Join(n.dir, "secrets"), 0o700))
	n.setSecret("PAYMENTS_KEY", cardServiceAPIKey)
	l.request(n, 0, l.paid, stride)
	l.wantSends(l.paid)
	l.request(n, l.paid, l.paid+5, 1)
	l.wantSends(l.paid + 5)
}

func (n *testNode) wantSmallPeak(what string, peak, limit int64) {
	n.t.Helper()
	if n.t.Logf("%s used %d MiB", what, peak>>20); peak > limit {
		n.t.Errorf("%s used %d MiB, want at most %d", what, peak>>20, limit>>20)
	}
}

// readPeakMemory returns the most memory that the running node has used.
func (n *testNode) readPeakMemory() int64 {
	var node struct {
		PID int `json:"pid"`
	}
	check(n.t, json.Unmarshal(must(os.ReadFile(filepath.Join(n.dir, "node.json")))(n.t), &node))
	status := must(os.ReadFile(fmt.Sprintf("/proc/%d/status", node.PID)))(n.t)
	return must(strconv.ParseInt(string(regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status)[1]), 10, 64))(n.t) << 10
}

func TestRestoreOfLargeLedgerFromMinIO(t *testing.T) {
	tiertest.Soak(t)
	l := startPaidLedger(t, startMinIO(t))
	for range 10 {
		l.payAndArchive(10_000)
	}
	l.wantSmallPeak("the original", l.readPeakMemory(), maxMemoryBytes)
	l.kill()
	check(t, os.RemoveAll(l.dir))

	// The peak memory of a child process is at least its parent's, so reset that.
	debug.FreeOSMemory()
	check(t, os.WriteFile("/proc/self/clear_refs", []byte("5"), 0))
	n := l.newEmptyNode()
	for _, command := range [][]string{
		{"recover", "--from", backupURL, "--accept-loss"},
		{"user", "rotate", "operator"},
		{"ledger", "confirm-place", "--take-backup", "--allow", "card-payment", "--allow", "protected-payment"},
	} {
		began := time.Now()
		r := n.run(command...)
		if t.Logf("%v took %v", command, time.Since(began)); r.code != 0 {
			t.Fatalf("effectd %v: exit code %d, want 0\n%s%s", command, r.code, r.stdout, r.stderr)
		}
		limit := int64(maxMemoryBytes)
		if command[0] == "recover" {
			limit = maxRestoreBytes
		}
		n.wantSmallPeak(strings.Join(command[:2], " "), r.peakMemory, limit)
	}
	began := time.Now()
	n.serve()
	t.Logf("the start took %v", time.Since(began))
	l.wantWorking(n, 7)
	n.mustRun("archive", "run", "--keep", "0s") // waits for the backup's new generation
	n.mustRun("verify", "--from", backupURL)
	n.wantSmallPeak("the restored node", n.readPeakMemory(), maxMemoryBytes)
}

// startCluster starts three servers with the given output of nats-config, which has the store
// directory STORE. It returns their URLs once they can create streams.
func startCluster(t *testing.T, accounts string) string {
	var servers testkit.Cluster
	routes := []string{freeAddress(), freeAddress(), freeAddress()}
	for i, route := range routes {
		dir, address := t.TempDir(), freeAddress()
		options := must(server.ProcessConfigFile(writeFile(t, dir, "server.conf", fmt.Sprintf(
			"%s\nserver_name: s%d\nlisten: %s\ncluster {name: effectd, listen: %s, routes: [nats://%s]}\n",
			strings.ReplaceAll(accounts, "/STORE", dir), i, address, route, strings.Join(routes, ", nats://")))))(t)
		servers[i] = testkit.StartNATS(t, options)
	}
	servers.AwaitMetaLeader(3)
	return servers.URLs()
}

func TestRestoreIntoNewCluster(t *testing.T) {
	tiertest.Soak(t)
	l := startPaidLedger(t, startMinIO(t))
	l.payAndArchive(1000)
	l.payAndArchive(1000)
	l.kill()
	check(t, os.RemoveAll(l.dir))

	n := l.newEmptyNode()
	urls := startCluster(t, n.mustRun("nats-config", "--from", backupURL, "--store", "/STORE"))
	n.mustRun("recover", "--from", backupURL, "--accept-loss", "--nats", urls)
	n.mustRun("ledger", "confirm-place", "--take-backup", "--allow", "card-payment", "--allow", "protected-payment")
	n.serve("--nats", urls, "--nkey", filepath.Join(n.dir, "keys", "ledger.nk"))
	l.wantWorking(n, 1)
	eventually(t, "the backup to have the new effects", func() bool {
		return strings.Contains(n.mustRun("verify", "--from", backupURL, "--json"), fmt.Sprintf(`"protected":%d,`, l.paid/5+1))
	})
}

func TestDrillBesideOriginalInObjectStorage(t *testing.T) {
	tiertest.Soak(t)
	for name, start := range map[string]func(*testing.T) apiClient{"MinIO": func(t *testing.T) apiClient { return startMinIO(t) }, "SeaweedFS": startSeaweedFS} {
		t.Run(name, func(t *testing.T) {
			l := startPaidLedger(t, start(t))
			l.payAndArchive(500)
			drill, busy := l.newEmptyNode(), make(chan commandResult)
			go func() { busy <- drill.run("recover", "--from", backupURL, "--accept-loss") }()
			for range 5 {
				l.payAndArchive(100)
			}
			if r := <-busy; r.code != 0 || strings.Contains(r.stdout, "Everything else was restored") {
				t.Fatalf("recover beside the original: exit code %d, want 0 and no damage\n%s%s", r.code, r.stdout, r.stderr)
			}
			drill.mustRun("user", "rotate", "operator")
			drill.mustRun("ledger", "confirm-place")
			for round := range 2 {
				stop := drill.serve()
				l.request(drill, 0, 500, 1)
				drill.mustRun("task", "open", fmt.Sprint("drill-", round), "--holder", "main/producer")
				l.payAndArchive(100)
				for _, n := range []*testNode{drill, l.testNode} {
					var status wire.Status
					if check(t, json.Unmarshal([]byte(n.run("ledger", "status", "--json").stdout), &status)); !status.Trusted {
						t.Errorf("%s is not trusted: %s", n.dir, status.Reason)
					}
				}
				stop()
			}
			l.mustRun("ledger", "status")
			l.mustRun("verify", "--from", backupURL)
			l.wantSends(l.paid)
			for _, path := range listObjects(t, l.store, "") {
				if !regexp.MustCompile(`/ready$|keyring|/0/|\d_0_|\.g0\.`).MatchString(path) {
					t.Errorf("%s exists, want only the original's generation", path)
				}
			}
		})
	}
}
