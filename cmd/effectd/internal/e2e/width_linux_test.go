package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// On a terminal, tables wrap to fit the terminal's width, but IDs are never split. If the output is
// not a terminal, each row is printed on a single line.
func TestTableFitsTerminal(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	serve(t, dir)
	effectd(t, "task", "open", "shop", "-b", "usd_cents=10000", "--holder", "main/producer", "--data", dir).want(t, 0)
	effectd(t, "submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "1", "--wait", "terminal", "--data", dir, `{"account":"somebody","amount":1500}`).want(t, 0)
	for _, table := range [][]string{{"list"}, {"history", "--run-id", "r", "--causal-id", "1"}, {"doctor"}, {"operation", "list"}, {"user", "list"}} {
		table = append(table, "--data", dir)
		wide, narrow := effectd(t, table...).out, noColor.runOnTerminal(t, 80, "", table...).want(t, 0).out
		if strings.Join(strings.Fields(wide), "") == "" || strings.Count(narrow, "\n") < strings.Count(wide, "\n") {
			t.Errorf("%s and\n%s", wide, narrow)
		}
		for line := range strings.Lines(narrow) {
			if n := utf8.RuneCountInString(strings.TrimRight(line, "\r\n")); n > 80 && len(strings.Fields(line)) > 3 {
				t.Errorf("%d columns: %s", n, line)
			}
		}
	}
	noColor.runOnTerminal(t, 80, "", "list", "--data", dir).wantStdout(t, "EFFECT (STEP)", "(1)")
}

var noColor = invocation{env: map[string]string{"NO_COLOR": "1"}}

func TestWrappedAndWideCellsStayAligned(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	p := &cli.Page{Out: &out, Width: 36}
	p.Row("ID", "STATE", "COST", "AGE")
	p.Row("a", "prepared, waiting for approval", "USD 1,400.00", "1s")
	p.Row("日本語", "ok", "", "2s")
	p.Flush()
	const want = "ID      STATE      COST          AGE\n" +
		"a       prepared,  USD 1,400.00  1s\n" +
		"        waiting\n" +
		"        for\n" +
		"        approval\n" +
		"日本語  ok                       2s\n"
	if out.String() != want {
		t.Errorf("table:\n%swant:\n%s", &out, want)
	}
}

func TestTerminalShowsConsequencesAndAsks(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk)
	typed := func(answer, command string) cmdResult {
		t.Helper()
		return noColor.runOnTerminal(t, 200, answer, append(strings.Fields(command), "--data", b.dir)...)
	}
	lost := b.pay("a", "a", http.StatusBadGateway)
	b.do("user", "add", "ann", "--role", "approver").want(t, 0)
	b.do("task", "amend", "shop", "--approve-above", "USD=1/day", "--approvals", "2").want(t, 0)
	pending := b.ask("b", "b")
	b.do("approve", pending, "--as", "ann", "--yes").want(t, 0)
	for command, want := range map[string][]string{
		"task close shop":               {"1 unsent effect for USD 50.00", "1 effect for USD 50.00, which may have happened"},
		"task amend shop -b USD=100000": {"USD 1,000.00 → USD 100,000.00 (100 times as much)"},
		"task amend shop --expires 6m":  {"6m is read as 6 minutes", " → ", "cannot be extended"},
		"user remove ann":               {"approval of 1 pending effect for USD 50.00", "too few approvers remain for 1 pending effect"},
		"user remove producer":          {"1 unsent effect for USD 50.00 that the user requested"},
		"run cancel r":                  {"1 unsent effect for USD 50.00"},
		"operation retire pay 1":        {"permanently"},
		"payload shred " + lost:         {"permanently"},
		"settle " + lost + " --outcome failed --source bank --reference 1": {"USD 50.00 (the maximum cost)", "--outcome no_effect"},
	} {
		before := decodeJSON[wire.Status](t, b.do("ledger", "status", "--json")).Position
		typed("\n", command).want(t, 1).wantStdout(t, append(want, "[y/N]", "nothing was changed")...)
		if after := decodeJSON[wire.Status](t, b.do("ledger", "status", "--json")).Position; after != before {
			t.Errorf("%s was declined, but the log went from %s to %s", command, before, after)
		}
	}
	b.do("user", "remove", "ann").want(t, 0).wantStderr(t, "too few approvers remain")
	typed("", "task amend shop -b USD=2000 --yes").want(t, 0).wantStdout(t, "USD 1,000.00 → USD 2,000.00")
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	// Nobody would see the question, so the command does not read the answer.
	noColor.runOnTerminalWithStderr(t, 200, "n\n", log, "task", "amend", "shop", "-b", "USD=3000", "--data", b.dir).want(t, 0)
	typed("y\n", "task close shop").want(t, 0)
	if x := b.get(pending); x.Reason != events.ReasonTaskClosed {
		t.Errorf("the pending effect is %s (%s), want it refused because its task is closed", x.State, x.Reason)
	}

	list := []string{"list", "--data", b.dir}
	colored := invocation{}.runOnTerminal(t, 200, "", list...).wantStdout(t, "\x1b[1mSTATE\x1b[0m", "\x1b[31mrefused: task_closed\x1b[0m")
	for name, r := range map[string]cmdResult{
		"NO_COLOR":        noColor.runOnTerminal(t, 200, "", list...),
		"a dumb terminal": invocation{env: map[string]string{"TERM": "dumb"}}.runOnTerminal(t, 200, "", list...),
		"--json":          invocation{}.runOnTerminal(t, 200, "", append(list, "--json")...),
		"a pipe":          effectd(t, list...),
	} {
		if strings.Contains(r.out+r.err, "\x1b") {
			t.Errorf("%s: output = %q, want no colors as in %q", name, r.out+r.err, colored.out)
		}
	}
}

func TestBriefHelpFitsNarrowTerminal(t *testing.T) {
	t.Parallel()
	want := strings.Fields(effectd(t, "--help").want(t, 0).out)
	for _, columns := range []uint16{30, 50, 79, 80} {
		help := invocation{}.runOnTerminal(t, columns, "", "--help").want(t, 0).out
		if got := strings.Fields(help); !slices.Equal(got, want) {
			t.Errorf("%d columns: words = %q, want %q", columns, got, want)
		}
		for line := range strings.SplitSeq(help, "\r\n") {
			if utf8.RuneCountInString(line) > int(columns) {
				t.Errorf("line = %q, want at most %d columns", line, columns)
			}
		}
	}
}

// runOnTerminal runs a command on a pseudo-terminal with the given width, after typing the input. The
// result has all output in `out`.
func (i invocation) runOnTerminal(t *testing.T, columns uint16, input string, args ...string) cmdResult {
	t.Helper()
	return i.runOnTerminalWithStderr(t, columns, input, nil, args...)
}

// openTerminal returns a pseudo-terminal with the given width, and the end of it that a program uses.
// The caller closes that end.
func openTerminal(t *testing.T, columns uint16) (terminal, end *os.File) {
	t.Helper()
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { terminal.Close() })
	fd := int(terminal.Fd())
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		err = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: columns})
	}
	if err != nil {
		t.Fatal(err)
	}
	end, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	return terminal, end
}

// runOnTerminalWithStderr is like [invocation.runOnTerminal], but redirects standard error unless
// stderr is nil.
func (i invocation) runOnTerminalWithStderr(t *testing.T, columns uint16, input string, stderr *os.File, args ...string) cmdResult {
	t.Helper()
	terminal, end := openTerminal(t, columns)
	if _, err := terminal.WriteString(input); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	code := make(chan int, 1)
	go func() {
		defer end.Close()
		code <- i.execute(ctx, end, end, cmp.Or(stderr, end), args)
	}()
	out, _ := io.ReadAll(terminal) // the read fails once the command closes its end of the terminal
	return cmdResult{code: <-code, out: string(out)}
}

func TestPolicyApplyAsksBeforeItEndsAcceptedWork(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	k.request("a", 600)
	editFile(t, k.dir+"/policy.cedar", func(text string) string { return text + forbidLargePayments })
	invocation{}.runOnTerminal(t, 200, "n\n", "policy", "apply", "--data", k.dir).want(t, 1).wantStdout(t, "1 step for USD 6.00", "Apply the policy?", "undo the edit")
	release()
	k.awaitSuccess("a")
}
