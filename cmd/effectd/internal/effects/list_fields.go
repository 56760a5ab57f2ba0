package effects

import (
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

func checkUTF8(texts []string) error {
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return clierr.Usage(fmt.Sprintf("%q is not valid UTF-8", text), "exposed fields contain only UTF-8 text")
		}
	}
	return nil
}

func (f *filterFlags) addFieldConditions(r *wire.ListRequest) error {
	if err := checkUTF8(f.Field); err != nil {
		return err
	}
	fields := wire.FieldFilter{}
	for _, condition := range f.Field {
		if err := fields.Add(condition); err != nil {
			return clierr.Usage(fmt.Sprintf("--field %q: %v", condition, err), "for example, use --field invoice=1042, or --field '*=1042' for any field")
		}
		r.Fields = &fields
	}
	return nil
}

func (c *ListCmd) addShownFields(r *wire.ListRequest) error {
	if err := checkUTF8(c.ShowField); err != nil {
		return err
	}
	var names []string
	for _, name := range c.ShowField {
		if name == "" || name == wire.AnyField {
			return clierr.UsageWithCommand("--show-field takes the name of one field", "to see each operation's exposed fields, run:", hint.New("operation list", "--json"))
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
		r.ShowFields = &names
	}
	c.ShowField = names
	return nil
}

// explainFields tells why the conditions of --field may have matched nothing.
func explainFields(fields wire.FieldFilter, registered []wire.Operation) string {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		isExposed := slices.ContainsFunc(registered, func(o wire.Operation) bool { return slices.Contains(o.Exposes, name) })
		switch {
		case name == wire.AnyField:
		case registered != nil && !isExposed:
			return fmt.Sprintf("--field: no operation that you may see exposes a field %q; to search all exposed fields, use the name *", name)
		case len(fields[name]) > 1:
			return fmt.Sprintf("--field: an effect must have every value that is given for %q; search for one value at a time", name)
		}
	}
	return "--field matches only a whole value, including its case, in the effects that you may see, and never the arguments of a guarded call; a request that was refused outright has no effect to find"
}

func suggestField(search string) string {
	return "--search does not look at exposed fields; to find this value in one, run: " + hint.New("list", "--field %s=%s", wire.AnyField, search).String()
}
