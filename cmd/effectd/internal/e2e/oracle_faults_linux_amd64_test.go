package e2e

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// runUntil runs a command, and kills it when ctx is done.
func (o *restoreOracle) runUntil(ctx context.Context, cmd *exec.Cmd) cmdResult {
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	o.start(cmd)
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })()
	_ = cmd.Wait() // the result has the exit code, which is -1 after a kill
	return cmdResult{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

// killUntilDone reruns a command and kills it after increasing delays, until one run finishes first.
// The kills therefore cover its whole run on any machine. The result has the messages of all runs.
func (o *restoreOracle) killUntilDone(args ...string) cmdResult {
	var messages string
	for delay := 20.0; ; delay *= 1 + o.random.Float64()*tiertest.Pick(0, 0.5, 0.2) {
		ctx, cancel := context.WithTimeout(o.Context(), time.Duration(delay)*time.Millisecond)
		r := o.runUntil(ctx, o.command(o.Context(), args...))
		cancel()
		messages += r.err
		if r.code != -1 {
			return cmdResult{r.code, r.out, messages}
		}
		if time.Duration(delay)*time.Millisecond > waitTimeout {
			o.Fatalf("%v does not finish:\n%s", args, messages)
		}
	}
}

// readDuringUpkeep runs and finishes the spare while the node works, until the node has merged some
// objects of its log.
func (o *restoreOracle) readDuringUpkeep() {
	finished := o.finishCopyOfSpare()
	o.serveWithBackupEvery(10 * time.Millisecond) // prunes a directory at its start
	finished()
	ctx, stop := context.WithCancel(o.Context())
	defer stop()
	producers, performed := o.connect(), make(chan []agingStep, 1)
	defer producers.close()
	go func() {
		var steps []agingStep
		for ctx.Err() == nil {
			x := agingStep{kind: directStep, name: newAgingRound()[0].name}
			if _, err := producers.request(o.Context(), x); err != nil {
				o.Errorf("a step failed beside the spare: %v", err)
				break
			}
			steps = append(steps, x)
			time.Sleep(10 * time.Millisecond)
		}
		performed <- steps
	}()
	before := o.listLogObjects()
	for round := 0; round < tiertest.Pick(0, 2, 10) || !o.hasMerged(before); round++ {
		o.runSpare(hourlySpare)
		finished := o.finishCopyOfSpare()
		o.runSpare(hourlySpare)
		finished()
	}
	stop()
	o.steps = append(o.steps, <-performed...)
	stopNode(o.T, o.node)
}

// finishCopyOfSpare starts a finish, and returns a function that waits for it and verifies the ledger.
func (o *restoreOracle) finishCopyOfSpare() (finished func()) {
	o.copySpare(hourlySpare, "beside")
	var messages strings.Builder
	cmd := o.command(o.Context(), "recover", "--data", "beside", "--from", o.backup, "--accept-loss", "--json")
	cmd.Stdout, cmd.Stderr = &messages, &messages
	o.start(cmd)
	return func() {
		if err := cmd.Wait(); err != nil || strings.Contains(messages.String(), "missing_payloads") {
			o.Fatalf("a finish beside the node returned %v, want a success with every payload:\n%s", err, &messages)
		}
		cmdResult{err: messages.String()}.wantStderr(o.T, spareIsUsed)
		o.must("verify", "--data", "beside")
		o.check(os.RemoveAll(o.path("beside")))
	}
}

func (o *restoreOracle) listLogObjects() []string {
	names, err := filepath.Glob(filepath.Join(o.storePath(o.backup), "log", "*"))
	o.check(err)
	return names
}

func (o *restoreOracle) hasMerged(before []string) bool {
	return o.storeURL == "" || slices.ContainsFunc(before, func(name string) bool { return !exists(name) })
}

// loseDiskDuringCopy kills the restored node while it begins the new generation. After each kill,
// a restore must get everything from the backup. The next start continues the copy.
func (o *restoreOracle) loseDiskDuringCopy() {
	log := o.exportBackup()
	for _, writes := range []int{1 + o.random.IntN(len(o.listLogObjects())/2+1), math.MaxInt} {
		if o.storeURL == "" {
			o.killAtChangeOfDirectory()
		} else {
			o.killAtWrite(writes)
		}
		o.drill(restoreMethod{name: "a restore after a second loss"}, restoreTarget{}, countEntries(log))
		if o.storeURL != "" { // a directory's update may have ended, and no update has the restored requests
			o.wantQueueRestored()
		}
		if !strings.HasPrefix(readFile(o.T, o.path("drill.jsonl")), log) {
			o.Error("a second loss during the copy has lost entries")
		}
	}
}

// killAtWrite kills the node at its nth write of a log object, or else at the completing object.
func (o *restoreOracle) killAtWrite(n int) {
	ctx, kill := context.WithTimeout(o.Context(), waitTimeout)
	defer kill()
	var writes atomic.Int64
	store := testkit.NewForwarder(o.T, o.storeURL, nil)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/backup/log/") {
			if writes.Add(1) >= int64(n) || !strings.Contains(r.URL.Path, ".partial.") {
				kill()
			}
		}
		if ctx.Err() != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		store.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	cmd := o.command(o.Context(), o.configureNode(time.Hour)...)
	cmd.Env = append(cmd.Env, "AWS_ENDPOINT_URL="+proxy.URL)
	if r := o.runUntil(ctx, cmd).want(o.T, -1); writes.Load() == 0 {
		o.Fatalf("the node wrote no log object:\n%s", r.err)
	}
}

// killAtChangeOfDirectory kills the node soon after it has changed the backup's log, or its directory.
func (o *restoreOracle) killAtChangeOfDirectory() {
	ctx, kill := context.WithTimeout(o.Context(), waitTimeout)
	defer kill()
	version := func() (times [2]time.Time) {
		for i, name := range []string{".", "log.jsonl"} {
			if info, err := os.Stat(filepath.Join(o.backup, name)); err == nil {
				times[i] = info.ModTime()
			}
		}
		return times
	}
	before, delay := version(), time.Duration(o.random.IntN(5000))*time.Microsecond
	go func() {
		for ctx.Err() == nil && version() == before {
			time.Sleep(100 * time.Microsecond)
		}
		time.AfterFunc(delay, kill)
	}()
	o.runUntil(ctx, o.command(o.Context(), o.configureNode(time.Hour)...)).want(o.T, -1)
}
