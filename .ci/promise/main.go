// Command promise checks that a Go program which follows the manual of the last release still
// compiles. Run it in the root of the module.
//
//	promise [-list]
//
// It derives the promised names from that release's manual and samples, compares their declarations
// with today's, and compiles the samples against today's code. With -list, it prints the names instead.
// The file .ci/last-release has the release's commit, and the accepted breaks.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"
)

const module = "github.com/effectd/effectd"

func main() {
	log.SetFlags(0)
	list := flag.Bool("list", false, "print the promised names")
	flag.Parse()
	if err := run(*list); err != nil {
		log.Fatal(err)
	}
}

func run(list bool) error {
	last, err := readLastRelease(".")
	if err != nil {
		return err
	}
	if isCutOff(last.commit) {
		fmt.Printf("skipped: this shallow clone lacks the release %s; run: git fetch --unshallow\n", last.commit)
		return nil
	}
	released, err := os.MkdirTemp("", "effectd-release-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(released) }()
	extract := exec.Command("bash", "-o", "pipefail", "-c", `git archive "$0" | tar -x -C "$1"`, last.commit, released)
	if out, err := extract.CombinedOutput(); err != nil {
		return fmt.Errorf("extract the release %s: %w\n%s", last.commit, err, out)
	}
	m, err := readManual(released)
	if err != nil {
		return err
	}
	promised, err := derivePromise(m, last.names)
	if err != nil {
		return err
	}
	if list {
		fmt.Println(strings.Join(promised.names(), "\n"))
		return nil
	}
	problems, err := check(m, promised, last, ".")
	if err == nil && len(problems) > 0 {
		err = fmt.Errorf("%s\nsee \"Promised names\" in CONTRIBUTING.md", strings.Join(problems, "\n"))
	}
	return err
}

// isCutOff reports whether the repository is a shallow clone without the commit.
func isCutOff(commit string) bool {
	shallow, _ := exec.Command("git", "rev-parse", "--is-shallow-repository").Output()
	return string(shallow) == "true\n" && exec.Command("git", "cat-file", "-e", commit).Run() != nil
}

// check returns each way in which the module in the directory today breaks the promise.
func check(m manual, promised promise, last lastRelease, today string) ([]string, error) {
	breaks, err := promised.findBreaks(today)
	if err != nil {
		return nil, err
	}
	problems := last.judge(breaks)
	if err := m.compileSamples(today); err != nil {
		problems = append(problems, err.Error())
	}
	return problems, nil
}
