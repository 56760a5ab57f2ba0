package main

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// promisedPackages are the directories of the packages whose names the manual can promise.
var promisedPackages = []string{"events", "events/wire", "events/client", "embedded", "embedded/effectdtest"}

// A manual is what a release shows of its Go packages.
type manual struct {
	root    string            // the release's source
	code    []string          // the code spans of the pages, and the Go in their text blocks
	blocks  []string          // the Go blocks
	samples map[string]string // the Go files below docs/, by their paths
}

var (
	userPage      = regexp.MustCompile(`^(README|docs/(start|concepts|guides|operations|reference)/.*)\.md$`)
	fencedBlock   = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	codeSpan      = regexp.MustCompile("`[^`]+`")
	qualifiedLine = regexp.MustCompile(`(?m)^(client|embedded|effectdtest)\.[A-Z].*`)
)

// isUserPage leaves out the pages about effectd's own code, and the one that names what is not promised.
func isUserPage(name string) bool {
	return userPage.MatchString(name) && name != "docs/operations/upgrading.md"
}

// readManual copies the examples of the promised packages to docs/examples, where they are samples
// like the others.
func readManual(root string) (manual, error) {
	m := manual{root: root, samples: map[string]string{}}
	if err := copyExamples(root); err != nil {
		return m, err
	}
	files := os.DirFS(root)
	err := fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		isSample := strings.HasPrefix(name, "docs/") && path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go")
		if err != nil || !isSample && !isUserPage(name) {
			return err
		}
		text, err := fs.ReadFile(files, name)
		if isSample {
			m.samples[name] = string(text)
		} else {
			m.addPage(string(text))
		}
		return err
	})
	if err != nil {
		return m, err
	}
	return m, m.addFragments()
}

func (m *manual) addPage(text string) {
	for _, block := range fencedBlock.FindAllStringSubmatch(text, -1) {
		switch language, code := block[1], block[2]; language {
		case "go":
			m.blocks = append(m.blocks, code)
		case "text":
			m.code = append(m.code, qualifiedLine.FindAllString(code, -1)...)
		}
	}
	m.code = append(m.code, codeSpan.FindAllString(fencedBlock.ReplaceAllString(text, ""), -1)...)
}

func copyExamples(root string) error {
	for _, dir := range promisedPackages {
		examples, err := filepath.Glob(filepath.Join(root, dir, "*example_test.go"))
		if err != nil {
			return err
		}
		for _, example := range examples {
			text, err := os.ReadFile(example)
			if err != nil {
				return err
			}
			name := strings.TrimSuffix(filepath.Base(example), "_test.go") + ".go"
			if err := writeFile(filepath.Join(root, "docs/examples", dir, name), string(text)); err != nil {
				return err
			}
		}
	}
	return nil
}

func writeFile(name, text string) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	return os.WriteFile(name, []byte(text), 0o600)
}

// sampleDirs groups the directories of the samples by the directory of their module.
func (m manual) sampleDirs() map[string][]string {
	dirs := map[string][]string{}
	for name := range m.samples {
		dir := path.Dir(name)
		moduleDir := dir
		for moduleDir != "." && !exists(filepath.Join(m.root, moduleDir, "go.mod")) {
			moduleDir = path.Dir(moduleDir)
		}
		if importPath := path.Join(module, dir); !slices.Contains(dirs[moduleDir], importPath) {
			dirs[moduleDir] = append(dirs[moduleDir], importPath)
		}
	}
	return dirs
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}
