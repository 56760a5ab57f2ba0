package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// A machine with GOTOOLCHAIN=local and an older Go ignores go.mod, so every script that builds, and
// every page that starts a user off, selects that file's version.
func TestEveryBuildSelectsTheGoOfTheModule(t *testing.T) {
	t.Parallel()
	want := "GOTOOLCHAIN=go" + regexp.MustCompile(`(?m)^go (\S+)$`).FindStringSubmatch(readFile(t, repoDir+"/go.mod"))[1]
	selection := regexp.MustCompile(`GOTOOLCHAIN(=|: )go[0-9.]*[0-9]`)
	check := func(file string, isRequired bool) {
		found := selection.FindAllString(readFile(t, file), -1)
		if isRequired && len(found) == 0 {
			t.Errorf("%s selects no toolchain, want %s", file, want)
		}
		for _, got := range found {
			if strings.Replace(got, ": ", "=", 1) != want {
				t.Errorf("%s has %s, want %s", file, got, want)
			}
		}
	}
	for _, name := range []string{"README.md", "CONTRIBUTING.md", ".ci/run", ".ci/tools", ".ci/services", ".github/RELEASING.md",
		".github/workflows/ci.yml", "cmd/effectd/release/build", "cmd/effectd/release/vulncheck", "docs/start/installation.md"} {
		check(repoDir+"/"+name, true)
	}
	for _, page := range listDocPages(t) {
		check(page, false)
	}
}
