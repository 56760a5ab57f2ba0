package agent

import (
	"errors"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// A nameList is a flag with names that are separated by commas. Kong's own lists drop an empty value, with
// which an exception such as --ask "$TOOL" would vanish.
type nameList []string

// Decode implements kong.MapperValue.
func (l *nameList) Decode(ctx *kong.DecodeContext) error {
	var text string
	if err := ctx.Scan.PopValueInto("names", &text); err != nil {
		return err
	}
	isBlank := func(name string) bool { return strings.TrimSpace(name) == "" }
	if slices.ContainsFunc(kong.SplitEscaped(text+" ", ','), isBlank) { // the space keeps an empty last name
		return errors.New("a name is empty; if it comes from a variable, that may be unset")
	}
	*l = append(*l, kong.SplitEscaped(text, ',')...)
	return nil
}
