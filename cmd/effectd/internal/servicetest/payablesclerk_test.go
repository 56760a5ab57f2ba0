//go:build system || soak

package servicetest

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
)

// A clerk knows the manual, the bills, the bank's statement and what the commands print.
type clerk struct {
	*testNode
	desk       string // the working directory
	bank       *transferBank
	seen       *tally
	transcript strings.Builder
	// supplierColumn identifies a supplier in steps and business keys.
	supplierColumn string
}

const byNumber, byName = "supplier_no", "supplier"

func (c *clerk) supplierOf(t transfer) string {
	if c.supplierColumn == byName {
		return t.Supplier
	}
	return t.SupplierNo
}

// An output is what a command has printed on both streams.
type output struct {
	code int
	text string
}

func (o output) has(text string) bool { return strings.Contains(o.text, text) }

// commandPattern matches words up to the end of the line, or to punctuation that is not quoted.
var commandPattern = regexp.MustCompile(`effectd(?: (?:'[^'\n]*'|"[^"\n]*"|\\'|,\S|[^\s'",;()])+)+`)

// command returns the first printed command that contains a text, or "".
func (o output) command(text string) string {
	for _, command := range commandPattern.FindAllString(o.text, -1) {
		if strings.Contains(command, text) {
			return command
		}
	}
	return ""
}

// shell runs a line in a shell, so that a printed command is tested with its quoting.
func (c *clerk) shell(format string, args ...any) output {
	c.t.Helper()
	line, program := fmt.Sprintf(format, args...), testkit.Effectd(c.t)
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", `effectd() { "$0" "$@"; }; `+line, program)
	cmd.Dir, cmd.Env = c.desk, append([]string{"PATH=" + os.Getenv("PATH"), "EFFECTD_DATA=" + c.dir}, c.env...)
	text, err := cmd.CombinedOutput()
	if ctx.Err() != nil || err != nil && !errors.As(err, new(*exec.ExitError)) {
		c.t.Fatalf("%s: %v\n%s", line, err, text)
	}
	fmt.Fprintf(&c.transcript, "$ %s\n%s", line, text)
	return output{cmd.ProcessState.ExitCode(), string(text)}
}

func (c *clerk) mustShell(format string, args ...any) output {
	c.t.Helper()
	out := c.shell(format, args...)
	if out.code != 0 {
		c.t.Fatalf("%s: exit code %d, want 0\n%s", fmt.Sprintf(format, args...), out.code, out.text)
	}
	return out
}

// follow runs a printed command, and confirms it. The pairs are placeholders and their values.
func (c *clerk) follow(command string, pairs ...string) {
	c.t.Helper()
	command = strings.NewReplacer(append(pairs, "TEXT", "statement")...).Replace(command)
	out := c.shell("%s", command)
	if out.code != 0 && out.has("--yes") {
		out = c.shell("%s --yes", command)
	}
	if out.code != 0 {
		c.t.Errorf("the printed command %s: exit code %d, want 0\n%s", command, out.code, out.text)
	}
}

// table parses CSV, and returns the cells of each row by column.
func (c *clerk) table(text string) (rows []map[string]string) {
	lines := must(csv.NewReader(strings.NewReader(strings.TrimPrefix(text, "\uFEFF"))).ReadAll())(c.t)
	for _, cells := range lines[1:] {
		row := map[string]string{}
		for i, name := range lines[0] {
			row[name] = cells[i]
		}
		rows = append(rows, row)
	}
	return rows
}

func (c *clerk) list(flags string) []map[string]string {
	return c.table(c.mustRun(append([]string{"list", "--run-id", "suppliers", "--csv"}, strings.Fields(flags)...)...))
}

// stepOf returns the step of a listed attempt.
func stepOf(e map[string]string) string {
	step, _, _ := strings.Cut(e["causal_id"], "#")
	return step
}

// A row has a bill's values as they were exported.
type row struct {
	transfer
	bill *bill
}

func export(bills []*bill) (rows []row) {
	for _, b := range bills {
		rows = append(rows, row{b.transfer, b})
	}
	return rows
}

const submitFlags = "--task bills --operation pay --run-id suppliers --wait none"

// submitRows submits a file once, and notes the new steps.
func (c *clerk) submitRows(rows []row, flags string) output {
	lines := [][]string{{"invoice", "supplier_no", "supplier", "iban", "amount"}}
	for _, r := range rows {
		lines = append(lines, []string{r.Invoice, r.SupplierNo, r.Supplier, r.IBAN, formatEuros(r.Amount)})
	}
	writeFile(c.t, c.desk, "invoices.csv", formatCSV(lines))
	out := c.shell("rm -f results.csv; effectd submit --from invoices.csv %s --step-column %s,invoice --money amount=EUR --out results.csv --yes %s",
		submitFlags, c.supplierColumn, flags)
	if results, err := os.ReadFile(filepath.Join(c.desk, "results.csv")); err == nil {
		for i, result := range c.table(string(results)) {
			if b := rows[i].bill; b.step == "" || result["existing"] == "false" {
				b.step = result["step"]
			}
		}
	}
	return out
}

// newStepSuffix makes the name of a step that takes the place of another.
const newStepSuffix = " again"

var questionPattern = regexp.MustCompile(`(?m)line (\d+): .*$`)

// submitFile answers the questions about a file until it is accepted, and returns the rows that were questioned.
// The clerk looks up a bill only when a command doubts its row.
func (c *clerk) submitFile(rows []row) (questioned []row) {
	for rows = slices.Clone(rows); ; {
		out, answered := c.submitRows(rows, ""), len(questioned)
		if !out.has("nothing was submitted") {
			return questioned
		}
		var verified []row
		for _, m := range questionPattern.FindAllStringSubmatch(out.text, -1) {
			r := &rows[must(strconv.Atoi(m[1]))(c.t)-2]
			questioned = append(questioned, *r)
			isListedTwice := slices.ContainsFunc(rows, func(o row) bool { return o.bill == r.bill && o.transfer != r.transfer })
			namesStep := strings.Contains(m[0], `step "`+strings.TrimSuffix(r.bill.step, newStepSuffix))
			switch {
			case isListedTwice && r.Supplier == r.bill.Supplier:
			case isListedTwice:
				r.bill = nil
			case r.bill.step != "" && namesStep && strings.Contains(m[0], "restore"):
				r.Supplier = r.bill.Supplier
			case r.bill.step == "" && out.has("--again"):
				verified = append(verified, *r)
			default:
				c.t.Fatalf("the row of %s is refused with %q, want a way to go on", r.bill, m[0])
			}
		}
		if len(questioned) == answered || len(questioned) > 2*len(rows) {
			c.t.Fatalf("the file is refused, want a question that an answer settles:\n%s", out.text)
		}
		rows = slices.DeleteFunc(rows, func(r row) bool { return r.bill == nil })
		if verified != nil {
			c.submitRows(verified, "--again")
		}
	}
}

// submitBill submits a bill's right values under a step.
func (c *clerk) submitBill(b *bill, step, flags string) output {
	return c.shell("effectd submit %s --step %s %s %s", submitFlags, words.ShellWord(step), flags, b.quotePayload())
}

func (b *bill) quotePayload() string { return words.ShellWord(string(events.CanonicalOf(b.transfer))) }

func (c *clerk) show(b *bill) output {
	return c.shell("effectd get --run-id suppliers --step %s", words.ShellWord(b.step))
}

// approveAll does not read the requests, so an approver never prevents a wrong payment.
func (c *clerk) approveAll() {
	var ids []string
	for _, e := range c.list("--state prepared") {
		ids = append(ids, e["effect_id"])
	}
	if ids != nil {
		c.shell("effectd approve --yes %s", strings.Join(ids, " "))
	}
}

// awaitBank ends the delays after throttling, and waits until every request has an outcome or awaits approval.
func (c *clerk) awaitBank() {
	eventually(c.t, "the bank to answer", func() bool {
		isBusy := map[string]bool{}
		effects := c.list("")
		for _, e := range effects {
			isBusy[stepOf(e)] = e["fate"] == "underway"
		}
		for _, e := range effects {
			if e["state"] == "prepared" {
				delete(isBusy, stepOf(e))
			}
		}
		isUnderway := slices.Contains(slices.Collect(maps.Values(isBusy)), true)
		if isUnderway {
			c.run("resume", "--operation", "pay")
		}
		return !isUnderway
	})
}

func (c *clerk) match(flags string) output {
	writeFile(c.t, c.desk, "statement.csv", c.bank.formatStatement())
	return c.shell("effectd match statement.csv --operation pay --by business-key --key-column %s,Reference --amount-column Amount --sign negative %s",
		map[string]string{byNumber: "Number", byName: "Payee"}[c.supplierColumn], flags)
}

// settleUnknown matches the statement, and asks the bank about the rest.
func (c *clerk) settleUnknown(bills []*bill) {
	if c.list("--state unknown") == nil {
		return
	}
	c.match("--settle --yes")
	for _, e := range c.list("--state unknown") {
		step := stepOf(e)
		i, outcome := slices.IndexFunc(bills, func(b *bill) bool { return b.step == step }), "no_effect"
		if i < 0 {
			c.t.Errorf("the step %q is unknown, want only the steps of this month's bills", step)
			continue
		}
		if c.bank.hasPaid(bills[i]) {
			outcome = "succeeded"
		}
		c.follow(c.show(bills[i]).command("settle"), "OUTCOME", outcome)
		c.seen.add("clerk: settle as " + outcome)
	}
}

// mostRounds is the number of times that the clerk looks at an unpaid bill.
const mostRounds = 3

// finish works until the bank has paid every bill, and nothing needs attention.
func (c *clerk) finish(bills []*bill) {
	c.t.Helper()
	open := slices.Clone(bills)
	for round := 0; len(open) > 0; round++ {
		c.approveAll()
		c.awaitBank()
		c.settleUnknown(bills)
		open = slices.DeleteFunc(open, func(b *bill) bool {
			if b.isCancelled || c.bank.hasPaid(b) {
				return true
			}
			out := c.show(b)
			if round < mostRounds && c.followAdvice(b, out) {
				return false
			}
			c.t.Errorf("%s is unpaid, want a printed way to finish it:\n%s", b, out.text)
			return true
		})
	}
	c.clearItems()
}

var amountsPattern = regexp.MustCompile(`requested (.*), correction asks for (\S+ [\d.,]*\d)`)

// followAdvice acts on the description of a bill that the statement lacks, and reports whether it has a way.
func (c *clerk) followAdvice(b *bill, out output) bool {
	if m := amountsPattern.FindStringSubmatch(out.text); m != nil && m[1] == m[2] {
		c.t.Errorf("%s is shown with %q, want no equal amounts as the difference", b, m[0])
	}
	switch {
	case out.command("NEW_STEP") != "":
		if command := out.command("--release-key"); command != "" {
			c.follow(command)
		}
		if command := out.command("--not-sent"); command != "" && b.isListedAsSent {
			c.follow(command)
			c.seen.add("printed: --not-sent")
		}
		b.step += newStepSuffix
		values := strings.NewReplacer("NEW_STEP", words.ShellWord(b.step), "PAYLOAD", b.quotePayload())
		c.shell("%s --wait none", values.Replace(out.command("NEW_STEP")))
		c.seen.add("printed: a new step")
	case out.has("submit the request again with --replace"):
		c.submitBill(b, b.step, "--replace")
		c.seen.add("printed: --replace")
	case out.command("retry") != "":
		c.follow(out.command("retry"))
		c.seen.add("printed: retry")
	default:
		return false
	}
	return true
}

// clearItems dismisses what needs attention, which is right once every bill is paid.
func (c *clerk) clearItems() {
	c.t.Helper()
	for round := 0; ; round++ {
		out := c.shell("effectd attention")
		command := out.command("dismiss")
		switch {
		case out.has("nothing needs attention"):
			return
		case command == "" || round > 2*mostRounds:
			c.t.Errorf("every bill is finished, want a printed way to end these items:\n%s", out.text)
			return
		}
		c.follow(command)
	}
}
