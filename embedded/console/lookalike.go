package console

import (
	"html/template"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
)

var wordPattern = regexp.MustCompile(`[\pL\pM\pN]+`)

// markLookalikes escapes text for HTML, and marks the words that [words.Lookalikes] reports.
func markLookalikes(text string) template.HTML {
	var out strings.Builder
	done := 0
	if words.Lookalikes(text) != nil {
		for _, at := range wordPattern.FindAllStringIndex(text, -1) {
			if found := words.Lookalikes(text[at[0]:at[1]]); found != nil {
				out.WriteString(template.HTMLEscapeString(text[done:at[0]]) + `<mark title="` + template.HTMLEscapeString(found[0]) + `">` +
					template.HTMLEscapeString(text[at[0]:at[1]]) + "</mark>")
				done = at[1]
			}
		}
	}
	return template.HTML(out.String() + template.HTMLEscapeString(text[done:])) //nolint:gosec // every part is escaped
}

// Lookalikes describes the words of a request that can be mistaken for other words.
func (a *approval) Lookalikes() []string {
	p := a.Pending
	texts := []string{p.Resource, p.Subject, p.BusinessKey, string(a.TaskID)}
	for _, row := range slices.Concat(a.Fields, flattenJSON(p.Preview)) {
		texts = append(texts, row.Label, row.Value)
	}
	if a.Call != nil {
		texts = append(texts, a.Tool, a.Call.Text())
	}
	for _, r := range p.References {
		texts = append(texts, r.Resource)
	}
	return words.Lookalikes(strings.Join(texts, " "))
}
