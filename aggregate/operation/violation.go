package operation

import (
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// describeViolation describes how a value violates a schema. The description includes the schema's
// requirement and field names, but never the value.
func describeViolation(e *jsonschema.ValidationError) string {
	switch k := e.ErrorKind.(type) {
	case *kind.Required:
		return "missing " + quoteNames(k.Missing)
	case *kind.AdditionalProperties:
		return "unknown " + quoteNames(k.Properties)
	case *kind.DependentRequired:
		return "missing " + quoteNames(k.Missing)
	case *kind.Type:
		return "must be of type " + strings.Join(k.Want, " or ")
	case *kind.Enum:
		return "must be one of the values that the schema allows"
	case *kind.Const:
		return "must equal the constant that the schema specifies"
	case *kind.Minimum, *kind.ExclusiveMinimum:
		return "is below the minimum that the schema allows"
	case *kind.Maximum, *kind.ExclusiveMaximum:
		return "is above the maximum that the schema allows"
	case *kind.MinLength, *kind.MinItems, *kind.MinProperties:
		return "too short"
	case *kind.MaxLength, *kind.MaxItems, *kind.MaxProperties:
		return "too long"
	case *kind.Format:
		if k.Want == effectRefFormatName {
			return "must be an effect ID (26 characters)"
		}
		return "must be a valid " + k.Want
	case *kind.Pattern:
		return "does not match the pattern in the schema"
	case *kind.FalseSchema:
		return "not allowed"
	}
	if path := e.ErrorKind.KeywordPath(); len(path) > 0 {
		return "does not satisfy the schema keyword " + path[0]
	}
	return "does not match the schema"
}

// quoteNames sorts the names and formats the first three for an error message. Each name is
// truncated to 64 bytes and quoted.
func quoteNames(names []string) string {
	names = slices.Clone(names)
	slices.Sort(names)
	more := len(names) > 3
	if more {
		names = names[:3]
	}
	for i, name := range names {
		if len(name) > 64 {
			name = strings.ToValidUTF8(name[:64], "") + "…"
		}
		names[i] = strconv.Quote(name)
	}
	if more {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}
