package match

import (
	"net/url"
	"strings"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
)

// unescapeStep returns Nord A/S/7 for Nord A%2FS/7, and "" for a name without escapes.
func unescapeStep(name string) string {
	if !strings.Contains(name, "%") {
		return ""
	}
	return strings.Join(table.SplitKey(name, strings.Count(name, "/")+1), "/")
}

// unescapeBusinessKey is like [unescapeStep] for the variable part of a key, whose last value is never escaped.
func unescapeBusinessKey(key, template string) string {
	if !strings.Contains(key, "%") {
		return ""
	}
	values := spelling.ParseTemplate(template).Values(key)
	if values == nil {
		return ""
	}
	last := values[len(values)-1]
	beginning, err := url.PathUnescape(strings.TrimSuffix(key, last))
	if err != nil {
		return ""
	}
	return beginning + last
}

// addUnescaped indexes the unescaped spellings, because a service receives the values rather than the key.
// A row with a spelling that several keys share names them all, and so settles none.
func (ix *index) addUnescaped(groups []*group) {
	ix.alike = map[string][]*group{}
	for _, g := range groups {
		for _, e := range g.entries {
			key := normalize(e.unescaped)
			if key == "" {
				continue
			}
			ix.alike[key] = union(ix.alike[key], []*group{g})
			if ix.groups[key] == nil {
				ix.add(key, g)
			}
		}
	}
}
