package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/sys/unix"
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
		wide, narrow := effectd(t, table...).out, runOnTerminal(t, 80, table)
		if strings.Join(strings.Fields(wide), "") == "" || strings.Count(narrow, "\n") < strings.Count(wide, "\n") {
			t.Errorf("%s and\n%s", wide, narrow)
		}
		for line := range strings.Lines(narrow) {
			if n := utf8.RuneCountInString(strings.TrimRight(line, "\r\n")); n > 80 && len(strings.Fields(line)) > 3 {
				t.Errorf("%d columns: %s", n, line)
			}
		}
	}
}

// runOnTerminal runs a command on a pseudo-terminal with the given width.
func runOnTerminal(t *testing.T, columns uint16, args []string) string {
	t.Helper()
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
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
	end, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	command := invocation{}.startInBackground(t, nil, end, args...)
	out, _ := io.ReadAll(terminal) // the read fails once the command closes its end of the terminal
	if code := command.wait(t); code != 0 {
		t.Errorf("%v: exit code %d", args, code)
	}
	return string(out)
}
