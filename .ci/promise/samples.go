package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// surroundings declares what the manual's fragments take for granted.
//
//go:embed surroundings.go.txt
var surroundings string

var (
	indentation = regexp.MustCompile(`(?m)^[ \t]+`)
	declared    = regexp.MustCompile(`(?m)^(\w+(?:, \w+)*) := `)
)

// addFragments makes a sample of each Go block that is not an excerpt of one.
func (m manual) addFragments() error {
	var all strings.Builder
	for _, sample := range m.samples {
		all.WriteString(indentation.ReplaceAllString(sample, ""))
	}
	fragments := ""
	for _, block := range m.blocks {
		if strings.Contains(all.String(), indentation.ReplaceAllString(block, "")) {
			continue
		}
		fragments += "\nfunc _() error {\n" + block
		for _, variables := range declared.FindAllStringSubmatch(block, -1) {
			fragments += "use(" + variables[1] + ")\n"
		}
		fragments += "return nil\n}\n"
	}
	const name = "docs/examples/fragments/fragments.go"
	m.samples[name] = surroundings + fragments
	return writeFile(filepath.Join(m.root, name), m.samples[name])
}

// compileSamples compiles the samples in the module in today, where they hide the current ones.
func (m manual) compileSamples(today string) error {
	today, err := filepath.Abs(today)
	if err != nil {
		return err
	}
	replaced := map[string]string{}
	for name := range m.samples {
		current, err := filepath.Glob(filepath.Join(today, filepath.Dir(name), "*.go"))
		if err != nil {
			return err
		}
		for _, file := range current {
			replaced[file] = ""
		}
	}
	for name := range m.samples {
		replaced[filepath.Join(today, name)] = filepath.Join(m.root, name)
	}
	text, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		return err
	}
	overlay := filepath.Join(m.root, "overlay.json")
	if err := writeFile(overlay, string(text)); err != nil {
		return err
	}
	for dir, importPaths := range m.sampleDirs() {
		// Unlike go build, this links no program.
		compile := exec.Command("go", slices.Concat([]string{"list", "-export", "-overlay", overlay}, importPaths)...)
		compile.Dir = filepath.Join(today, dir)
		var problems strings.Builder
		compile.Stderr = &problems
		if err := compile.Run(); err != nil {
			return fmt.Errorf("compile the release's samples: %w\n%s", err, &problems)
		}
	}
	return nil
}
