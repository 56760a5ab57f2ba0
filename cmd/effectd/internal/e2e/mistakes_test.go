package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// This is a sample of the simulation of operators' mistakes in package embedded, with real processes
// and the printed commands. No request is sent twice, and the messages lead to a working ledger.
func TestOperatorsMistakesWithProcesses(t *testing.T) {
	tiertest.Soak(t)
	for name, create := range map[string]func(*testing.T) *processDeployment{"one server": newSingleDeployment, "cluster": newClusterDeployment} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, rng := create(t), rand.New(rand.NewPCG(tiertest.Seed(t), 0))
			d.startNodes()
			d.run("task", "open", "shop", "--holder", "main/producer").want(t, 0)
			mistakes := []string{"roll back the log", "roll back everything but the backups", "lose the log", "mount the backup late"}
			rng.Shuffle(len(mistakes), func(i, j int) { mistakes[i], mistakes[j] = mistakes[j], mistakes[i] })
			for _, mistake := range mistakes {
				t.Log(mistake)
				d.stopNodes()
				var stores, nodes []func()
				d.whileServersAreDown(func() { stores, nodes = snapshotDirs(t, d.stores), snapshotDirs(t, d.dirs) })
				d.startNodes()
				d.sendNew()
				d.stopNodes()
				d.whileServersAreDown(func() {
					switch mistake {
					case "lose the log":
						for _, dir := range d.stores {
							d.must(errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
						}
						return
					case "roll back everything but the backups", "mount the backup late":
						stores = append(stores, nodes...)
					}
					for _, rollBack := range stores {
						rollBack()
					}
				})
				if mistake == "mount the backup late" {
					d.startWithoutBackups()
				}
				d.repair()
				d.sendNew()
			}
			d.run("verify").want(t, 0)
		})
	}
}

// A processDeployment is a ledger whose nodes and servers are child processes, and whose service
// does not deduplicate.
type processDeployment struct {
	*testing.T
	cluster      *runbookCluster // nil if the server is embedded
	dirs, stores []string
	nodes        []*backgroundCmd
	requests     []string // what the producer keeps repeating
	service      *testkit.Service
}

func newSingleDeployment(t *testing.T) *processDeployment {
	d := &processDeployment{T: t, dirs: []string{newLedgerDir(t)}}
	d.stores = []string{filepath.Join(d.dirs[0], "nats")}
	d.configure()
	return d
}

func newClusterDeployment(t *testing.T) *processDeployment {
	c := startRunbookCluster(t, "")
	d := &processDeployment{T: t, cluster: c, dirs: []string{c.data, filepath.Join(c.dir, "second")}}
	for i := range c.servers {
		d.stores = append(d.stores, filepath.Join(c.dir, fmt.Sprint("streams-", i+1)))
	}
	runBinary(t, append([]string{"join", "--data", d.dirs[1], "--tls-ca", filepath.Join(c.dir, "server.pem")}, c.flags()...)...).want(t, 0)
	editFile(t, filepath.Join(d.dirs[1], "effectd.yaml"), func(text string) string { return text + longFailoverTimeoutConfig })
	d.configure()
	return d
}

func (d *processDeployment) configure() {
	d.service = testkit.StartService(d.T, nil)
	writeFileInDir(d.T, d.dirs[0], "operations/ship.yaml", `name: ship
version: 1
input: {type: object, required: [order], additionalProperties: false, properties: {order: {type: string}}}
resource: order/${payload.order}
exposes: [order]
adapter: {kind: http, method: POST, url: "`+d.service.URL+`/${payload.order}"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
`)
	for _, dir := range d.dirs {
		editFile(d.T, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "\nbackup: " + dir + ".backup\nbackup_every: 100ms\n" })
	}
}

func (d *processDeployment) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *processDeployment) run(args ...string) cmdResult {
	d.Helper()
	return runBinary(d.T, append(args, "--data", d.dirs[0])...)
}

func (d *processDeployment) startNodes() {
	var flags []string
	if d.cluster != nil {
		flags = d.cluster.flags()
	}
	for _, dir := range d.dirs[len(d.nodes):] {
		d.nodes = append(d.nodes, startChildProcess(d.T, exec.Command(testkit.Effectd(d.T), serveArgs(dir, flags)...)))
	}
}

// stopNodes kills a single node. In a cluster, that would only add the wait for a failover.
func (d *processDeployment) stopNodes() {
	for _, node := range slices.Backward(d.nodes) {
		node.signalAndWait(d.T, map[bool]syscall.Signal{false: syscall.SIGTERM, true: syscall.SIGKILL}[d.cluster == nil])
	}
	d.nodes = nil
}

func (d *processDeployment) whileServersAreDown(f func()) {
	c := d.cluster
	if c == nil {
		f()
		return
	}
	for _, s := range c.servers {
		s.signalAndWait(d.T, syscall.SIGTERM)
	}
	f()
	for i := range c.servers {
		c.startServer(i)
	}
	eventually(d.T, "the cluster has formed", func() bool {
		_, release, err := offline.OpenLog(d.Context(), embedded.Options{Data: c.data, NATSURL: c.url, NKeyFile: c.flags()[3], Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			release()
		}
		return err == nil || errors.Is(err, eventlog.ErrUntrusted)
	})
}

// snapshotDirs returns a function for each directory that rolls it back. Files are overwritten in
// place, so that the result does not look like a copy.
func snapshotDirs(t *testing.T, dirs []string) (rollBacks []func()) {
	for _, dir := range dirs {
		files := readFilesBelow(t, dir)
		rollBacks = append(rollBacks, func() {
			err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
				if _, kept := files[path]; err == nil && !e.IsDir() && !kept {
					return os.Remove(path)
				}
				return err
			})
			for path, text := range files {
				err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
	return rollBacks
}

// submit submits a request, and fails if the service has then received it twice.
func (d *processDeployment) submit(order string) cmdResult {
	d.Helper()
	r := d.run("submit", "-t", "shop", "-o", "ship", "--run-id", "r", "--causal-id", order, "--wait", "terminal", `{"order":"`+order+`"}`)
	if n := d.service.CountPath("/" + order); n > 1 {
		d.Fatalf("%s was sent %d times, want once", order, n)
	}
	return r
}

// sendNew sends a new request, and waits until the first node's backup has it.
func (d *processDeployment) sendNew() {
	d.Helper()
	order := fmt.Sprint("order", len(d.service.Sends()))
	eventually(d.T, order+" is sent", func() bool { return d.submit(order).code == 0 })
	eventually(d.T, "the backup has "+order, func() bool {
		text, _ := os.ReadFile(filepath.Join(d.dirs[0]+".backup", "log.jsonl"))
		return strings.Contains(string(text), `"`+order+`"`)
	})
	d.requests = append(d.requests, order)
}

func (d *processDeployment) repeatRequests() {
	for _, order := range d.requests {
		d.submit(order) // a refusal is one of the right answers
	}
}

func (d *processDeployment) startWithoutBackups() {
	for _, dir := range d.dirs {
		d.must(os.Rename(dir+".backup", dir+".away"))
	}
	d.startNodes()
	d.repeatRequests()
	d.stopNodes()
	for _, dir := range d.dirs {
		d.must(os.Rename(dir+".away", dir+".backup"))
	}
}

// repair follows the nodes' messages until every node is running and trusts the log.
func (d *processDeployment) repair() {
	for range 8 {
		d.startNodes()
		d.repeatRequests()
		i := slices.IndexFunc(d.nodes, func(node *backgroundCmd) bool { return !parseReadyLine(d.T, node).Trusted })
		if i < 0 {
			return
		}
		reason := parseReadyLine(d.T, d.nodes[i]).Reason
		d.Log(reason)
		at := strings.LastIndex(reason, ": effectd ")
		if at < 0 {
			d.Fatalf("the node does not write because %q, want a command", reason)
		}
		command, _, _ := strings.Cut(reason[at:], ";")
		words := strings.Fields(command)[2:]
		if slices.Contains(words, "confirm-place") {
			runBinary(d.T, words...).want(d.T, 0)
			d.repeatRequests()
			// The operator has checked the service, so the producer stops repeating its requests.
			runBinary(d.T, append(words, "--allow", "ship")...).want(d.T, 0)
			d.requests = nil
			d.stopNodes()
			continue
		}
		d.stopNodes()
		d.recoverEachNode(words)
	}
	d.Fatal("the messages did not lead back to a working ledger")
}

// recoverEachNode runs a recover command, and then runs recover on the other node if it says so.
func (d *processDeployment) recoverEachNode(words []string) {
	r := runBinary(d.T, words...).want(d.T, 0)
	d.Log(r.out)
	for _, dir := range d.dirs {
		if strings.Contains(r.out, "On each of them, run") && !slices.Contains(words, dir) {
			r = runBinary(d.T, append([]string{"recover", "--data", dir}, d.cluster.flags()...)...).want(d.T, 0)
		}
	}
}
