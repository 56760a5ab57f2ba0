package worldsim

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const repository = "../../.."

// The exceptions of the oracles cite their limits, so a heading must not move without its citations.
func TestCitedLimitsAreInTheSpecification(t *testing.T) {
	heading := regexp.MustCompile(`(?m)^(#{2,}) (\d* ?)(.+)$`)
	exists := map[[2]string]bool{} // by heading and section, which is empty for an appendix
	for _, page := range readFiles("docs/specification/*.md") {
		var section string
		for _, m := range heading.FindAllStringSubmatch(page, -1) {
			if m[1] == "##" {
				section = strings.TrimSpace(m[2])
			}
			exists[[2]string{m[3], section}] = true
		}
	}
	lineBreak := regexp.MustCompile(`\n\s*//`)
	citation := regexp.MustCompile(`"([^"\n]+)" in (?:specification section (\d+)|the specification)`)
	for _, oracles := range []string{"embedded/internal/worldsim/*.go", "embedded/internal/recoverytest/*.go",
		"aggregate/internal/explorer/*.go", "aggregate/*_property_test.go"} {
		found := citation.FindAllStringSubmatch(lineBreak.ReplaceAllString(strings.Join(readFiles(oracles), ""), ""), -1)
		if len(found) == 0 {
			t.Errorf("%s has no citation, want those of its exceptions", oracles)
		}
		for _, m := range found {
			if !exists[[2]string{m[1], m[2]}] {
				t.Errorf("%s cites %s, want a heading that is there", oracles, m[0])
			}
		}
	}
}

func readFiles(pattern string) (texts []string) {
	for _, path := range must(filepath.Glob(filepath.Join(repository, pattern))) {
		texts = append(texts, string(must(os.ReadFile(path))))
	}
	return texts
}
