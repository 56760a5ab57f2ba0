//go:build system || soak

package servicetest

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A correctorAnswer is the result of one call of a client library.
type correctorAnswer struct {
	Step string
	// Kind is that of the result, "error" if there was none in time, or "failure" for any other error.
	Kind     string
	Next     string
	Fate     wire.Fate
	Code     wire.Code
	Mismatch *wire.Mismatch
	effectID events.EffectID // only from the Go client
}

// A corrector submits a correction with one call, which takes at most three seconds.
type corrector func(ctx context.Context, p payable, replaces events.EffectID) correctorAnswer

func newGoCorrector(producer *client.Client) corrector {
	return func(ctx context.Context, p payable, replaces events.EffectID) correctorAnswer {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		result, err := producer.Do(ctx, client.Request{Task: "bills", Run: "run", Step: strconv.Itoa(p.Invoice), Operation: "pay", Payload: p, Replaces: replaces})
		if errors.Is(err, client.ErrUnreachable) {
			return correctorAnswer{Kind: "error", Next: err.Error()}
		}
		if err != nil {
			return correctorAnswer{Kind: "failure", Next: err.Error()}
		}
		if r, ok := result.(client.Refused); ok {
			return correctorAnswer{Kind: "refused", Next: r.Next, Fate: r.Fate, Code: r.Code, Mismatch: r.Mismatch}
		}
		e := result.Snapshot()
		return correctorAnswer{Kind: strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", result), "client.")), Next: e.Next(), Fate: e.Fate, effectID: e.EffectID}
	}
}

func newQueueCorrector(producer *client.Client) corrector {
	return func(ctx context.Context, p payable, replaces events.EffectID) correctorAnswer {
		queueRequest(ctx, producer, p.toRequest(replaces))
		return correctorAnswer{Kind: "queued"}
	}
}

const clientsDir = "../../../../events/client"

func startPythonCorrector(t *testing.T, url, token string) corrector {
	cmd := newServerCommand(".", installedPath(t, "../python/client/bin/python"), "-B", "testdata/corrector.py")
	cmd.Env = append(cmd.Env, "PYTHONPATH="+clientsDir+"/python/src", "EFFECTD_URL="+url, "EFFECTD_TOKEN="+token)
	return startCorrectorProcess(t, cmd)
}

// startTypeScriptCorrector runs the program in a copy of the client, which links to the installed dependencies.
func startTypeScriptCorrector(t *testing.T, url, keyFile string) corrector {
	dir := t.TempDir()
	check(t, os.CopyFS(filepath.Join(dir, "lib"), os.DirFS(clientsDir+"/typescript/lib")))
	check(t, os.Symlink(installedPath(t, "../node_modules"), filepath.Join(dir, "node_modules")))
	writeFile(t, dir, "package.json", string(must(os.ReadFile(clientsDir+"/typescript/package.json"))(t)))
	cmd := newServerCommand(dir, "node", writeFile(t, dir, "corrector.mjs", readTestdata(t, "corrector.mjs")))
	cmd.Env = append(cmd.Env, "EFFECTD_NATS="+url, "EFFECTD_NKEY="+keyFile)
	return startCorrectorProcess(t, cmd)
}

// startCorrectorProcess starts a program that answers each line of its input, in any order.
func startCorrectorProcess(t *testing.T, cmd *exec.Cmd) corrector {
	requests, answers := must(cmd.StdinPipe())(t), must(cmd.StdoutPipe())(t)
	startServer(t, cmd, func() bool { return true })
	var waiting sync.Map // a channel for each step
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		for lines := bufio.NewScanner(answers); lines.Scan(); {
			var a correctorAnswer
			if json.Unmarshal(lines.Bytes(), &a, json.MatchCaseInsensitiveNames(true)) != nil {
				return
			}
			if answer, ok := waiting.LoadAndDelete(a.Step); ok {
				answer.(chan correctorAnswer) <- a
			}
		}
	}()
	return func(ctx context.Context, p payable, replaces events.EffectID) correctorAnswer {
		step, answer := strconv.Itoa(p.Invoice), make(chan correctorAnswer, 1)
		waiting.Store(step, answer)
		request := map[string]any{"task": "bills", "run": "run", "step": step, "operation": "pay", "payload": p, "replaces": replaces}
		if _, err := fmt.Fprintf(requests, "%s\n", events.CanonicalOf(request)); err != nil {
			return correctorAnswer{Kind: "failure", Next: err.Error()}
		}
		select {
		case a := <-answer:
			return a
		case <-exited:
			return correctorAnswer{Kind: "failure", Next: "the program has exited, or has printed something else than a result"}
		case <-ctx.Done():
			return correctorAnswer{Kind: "error"}
		}
	}
}

// isApplied reports whether the answer describes the correction's own attempt.
func (a correctorAnswer) isApplied() bool { return a.Fate != "" }

// isStop reports whether the correction was refused, and has stopped the old request.
func (a correctorAnswer) isStop() bool { return a.Mismatch != nil && a.Mismatch.Stopped }

func (a correctorAnswer) describe() string {
	switch {
	case a.isApplied():
		return "applied"
	case a.isStop():
		return "too late"
	case a.Kind == "refused":
		return "refused: " + string(a.Code)
	case strings.Contains(a.Next, "has not been decided"):
		return "undecided at the deadline"
	}
	return a.Kind
}

// checkClaims compares what a library has reported about a correction with the bank's record.
func (a correctorAnswer) checkClaims(t *testing.T, bank *payablesBank, correction payable) {
	switch {
	case a.Kind == "failure":
		t.Errorf("correct %+v: %s, want a result", correction, a.Next)
	case a.Fate == wire.FateDone && !bank.hasEverPaid(correction):
		t.Errorf("correct %+v: the result is done, want that only if the bank has paid this amount", correction)
	case a.isStop() && strings.Contains(a.Next, "new step"):
		t.Errorf("correct %+v: next = %q, want no suggestion of a new step", correction, a.Next)
	}
}
