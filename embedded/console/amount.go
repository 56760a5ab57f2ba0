package console

import (
	"html/template"
	"regexp"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// isUncharged reports whether x could have cost something, and has ended without a charge.
func isUncharged(x *wire.Effect) bool {
	return x.State.Terminal() && !words.IsFree(x.MaxCost) && words.IsFree(words.Charged(x))
}

// shownAmount returns the amount by which a reader recognizes x. That is the requested amount if
// nothing was charged.
func shownAmount(x *wire.Effect) events.Amounts {
	if isUncharged(x) {
		return x.MaxCost
	}
	return displayCost(x)
}

// amountPattern matches a currency's code and a number. Its length is limited, so that a requester's
// text cannot widen a page (invariant C5).
var amountPattern = regexp.MustCompile(`\b[A-Z]{3} −?\d([\d,.]{0,16}\d)?`)

// keepAmountsWhole escapes text for HTML, and prevents line breaks within its amounts. A no-break
// space would end up in the amounts that people copy into forms and spreadsheets.
func keepAmountsWhole(text string) template.HTML {
	return template.HTML(amountPattern.ReplaceAllString(template.HTMLEscapeString(text), `<span class="unbroken">$0</span>`)) //nolint:gosec // the text is escaped
}
