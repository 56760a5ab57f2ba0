package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	namedTest = regexp.MustCompile("`([a-z/]+)\\.(Test[A-Za-z0-9]+)`")
	namedFile = regexp.MustCompile("`([a-z_/]+(?:\\.go|/))`")
)

// Every file and every test that the page of guarantees names exists; each row names
// a test, and each promise a file.
func TestGuarantees(t *testing.T) {
	t.Parallel()
	page := docPage(t, "guarantees.md")
	rows := 0
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| ---") || strings.Contains(line, "| shown by |") {
			continue
		}
		rows++
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		if len(cells) != 3 {
			t.Errorf("%d cells: %s", len(cells), line)
			continue
		}
		if left := strings.Trim(namedTest.ReplaceAllString(cells[2], ""), ", "); left != "" || cells[2] == "" {
			t.Errorf("these are no tests: %s", cells[2])
		}
	}
	if rows < 30 {
		t.Errorf("only %d rows", rows)
	}
	promises, _, found := strings.Cut(page, "\n## Failures known from other systems")
	if !found {
		t.Error("the page has no failures of other systems")
	}
	for line := range strings.Lines(promises) {
		if namedTest.MatchString(line) && strings.HasPrefix(line, "| ") && !namedFile.MatchString(line) {
			t.Errorf("no file keeps it: %s", line)
		}
	}
	for _, m := range namedFile.FindAllStringSubmatch(page, -1) {
		if _, err := os.Stat(filepath.Join("../..", m[1])); err != nil {
			t.Error(err)
		}
	}
	for _, m := range namedTest.FindAllStringSubmatch(page, -1) {
		if !hasTest(t, m[1], m[2]) {
			t.Errorf("%s has no %s", m[1], m[2])
		}
	}
}

// hasTest reports whether a package has a test.
func hasTest(t *testing.T, dir, name string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("../..", dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(text), "\nfunc "+name+"(t *testing.T) {") {
			return true
		}
	}
	return false
}
