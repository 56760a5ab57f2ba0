// Command report reads the output of `go test -json` and prints it in the format of plain `go
// test`. It exits with an error if any test failed or was skipped unexpectedly.
//
//	go test -json ./... | report ALLOWED-SKIPS
//
// A test is allowed to skip if it belongs to the soak tier, or if the file ALLOWED-SKIPS has a line
// that starts with the test's package and name.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
)

const module = "github.com/effectd/effectd/"

// soakSkipMessage is the message that tiertest.Soak prints when it skips a test.
const soakSkipMessage = "soak tier: run with -tags soak"

// slowTestSeconds is the threshold for slow tests. A passing test is listed in the output only if
// it ran for at least this many seconds.
const slowTestSeconds = 20

type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: go test -json ./... | report ALLOWED-SKIPS")
	}
	text, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	problems, err := report(os.Stdout, os.Stdin, parseAllowedSkips(string(text)))
	if err != nil {
		log.Fatal(err)
	}
	if len(problems) > 0 {
		log.Fatal("\n", strings.Join(problems, "\n"))
	}
}

// parseAllowedSkips parses the list of tests that are allowed to skip. It returns a set whose keys
// are the first two fields of each line: the package and the test name, separated by a space.
func parseAllowedSkips(text string) map[string]bool {
	allowed := map[string]bool{}
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) >= 2 && !strings.HasPrefix(line, "#") {
			allowed[fields[0]+" "+fields[1]] = true
		}
	}
	return allowed
}

// report reads test events from r, and writes package-level output and the output of failed tests
// to w. It returns a one-line description of each failure and each unexpected skip.
func report(w io.Writer, r io.Reader, allowed map[string]bool) (problems []string, err error) {
	output := map[string]string{} // output of the running tests
	for events := json.NewDecoder(bufio.NewReader(r)); events.More(); {
		var e event
		if err := events.Decode(&e); err != nil {
			return nil, fmt.Errorf("read test events: %w", err)
		}
		pkg := strings.TrimPrefix(e.Package, module)
		name, text := pkg+" "+e.Test, ""
		switch {
		case e.Action == "output" && e.Test != "":
			output[name] += e.Output
			continue
		case e.Action == "output" && e.Output != "PASS\n", e.Action == "build-output":
			text = e.Output
		case e.Action == "fail":
			text, problems = output[name], append(problems, "failed: "+name)
			if e.Test == "" { // after a panic or a timeout, the running tests have no final event
				for running, unfinished := range output {
					if strings.HasPrefix(running, name) {
						text += unfinished
					}
				}
			}
		case e.Action == "skip" && e.Test != "" && !allowed[name] && !strings.Contains(output[name], soakSkipMessage):
			text, problems = output[name], append(problems, "test was skipped but is not in the list of allowed skips: "+name)
		case e.Action == "skip" && allowed[name]:
			text = "skipped\t" + name + "\n"
		case e.Action == "pass" && e.Test != "" && e.Elapsed >= slowTestSeconds:
			text = fmt.Sprintf("slow\t%s\t%.0fs\n", name, e.Elapsed)
		case e.Action != "pass" && e.Action != "skip":
			continue
		}
		delete(output, name)
		if _, err := io.WriteString(w, text); err != nil {
			return nil, err
		}
	}
	return problems, nil
}
