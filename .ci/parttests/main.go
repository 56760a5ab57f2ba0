// Command parttests prints the arguments with which `go test` runs one part of the thorough checks.
// Run it in the root of the module. The file .ci/parts defines the parts.
//
//	parttests PART
package main

import (
	"fmt"
	"io/fs"
	"log"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

type part struct {
	name, kind string
	tests      *regexp.Regexp
	subtests   string
}

type test struct{ dir, name string }

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: parttests PART")
	}
	module := os.DirFS(".")
	parts, err := readParts(module)
	if err != nil {
		log.Fatal(err)
	}
	tests, err := findTests(module)
	if err != nil {
		log.Fatal(err)
	}
	arguments, err := argumentsOf(os.Args[1], parts, tests)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(strings.Join(arguments, "\n"))
}

// readParts returns the parts that select tests.
func readParts(module fs.FS) (parts []part, err error) {
	text, err := fs.ReadFile(module, ".ci/parts")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 3 || strings.HasPrefix(line, "#") {
			continue
		}
		tests, err := regexp.Compile(fields[2])
		if err != nil {
			return nil, fmt.Errorf(".ci/parts: part %s: %w", fields[0], err)
		}
		parts = append(parts, part{fields[0], fields[1], tests, strings.Join(fields[3:], "/")})
	}
	return parts, nil
}

var testDeclaration = regexp.MustCompile(`(?m)^func ((?:Test|Example|Fuzz)\w*)\(`)

// findTests returns the tests, examples and fuzz targets of the packages in ./... .
func findTests(module fs.FS) (tests []test, err error) {
	err = fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() && isOutsideModule(module, name) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(module, name)
		for _, match := range testDeclaration.FindAllSubmatch(source, -1) {
			if function := string(match[1]); function != "TestMain" {
				tests = append(tests, test{path.Dir(name), function})
			}
		}
		return err
	})
	return tests, err
}

func isOutsideModule(module fs.FS, dir string) bool {
	if name := path.Base(dir); dir == "bin" || name == "testdata" || strings.HasPrefix(name, ".") {
		return true
	}
	_, err := fs.Stat(module, path.Join(dir, "go.mod"))
	return err == nil
}

func (p part) owns(t test, parts []part) bool {
	name := t.dir + ":" + t.name
	if !p.tests.MatchString(name) {
		return false
	}
	first := slices.IndexFunc(parts, func(other part) bool { return other.kind == p.kind && other.tests.MatchString(name) })
	return parts[first].tests.String() == p.tests.String()
}

// argumentsOf fails if the part has no tests, because such a part would always pass.
func argumentsOf(name string, parts []part, tests []test) ([]string, error) {
	i := slices.IndexFunc(parts, func(p part) bool { return p.name == name })
	if i < 0 {
		return nil, fmt.Errorf(".ci/parts has no tests for the part %s", name)
	}
	var dirs, names []string
	for _, t := range tests {
		if parts[i].owns(t, parts) {
			dirs, names = append(dirs, "./"+t.dir), append(names, t.name)
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf(".ci/parts: the part %s selects no test; correct its expression, or remove it", name)
	}
	run := "-run=^(" + strings.Join(names, "|") + ")$"
	if parts[i].subtests != "" {
		run += "/" + parts[i].subtests
	}
	slices.Sort(dirs)
	return append([]string{run}, slices.Compact(dirs)...), nil
}
