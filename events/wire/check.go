package wire

import (
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"

	"github.com/effectd/effectd/events"
)

// MaxMS is the maximum duration in a request, in milliseconds. It is the largest value that fits in
// a time.Duration.
const MaxMS = int64(math.MaxInt64 / time.Millisecond)

// CheckID checks that an identifier is 1 to [events.MaxID] bytes long.
func CheckID[S ~string](field string, id S) *Error {
	if id == "" {
		return FieldError(InvalidRequest, field, "is required")
	}
	return CheckOptionalID(field, id)
}

// CheckOptionalID is like [CheckID], but also accepts an empty identifier, which means that the
// field is absent.
func CheckOptionalID[S ~string](field string, id S) *Error {
	if len(id) > events.MaxID {
		return FieldError(InvalidRequest, field, fmt.Sprintf("must not be longer than %d bytes", events.MaxID))
	}
	if strings.ContainsFunc(string(id), unicode.IsControl) {
		return FieldError(InvalidRequest, field, "must not contain control characters")
	}
	return nil
}

// CheckToken checks that a value is a valid subject token (see [events.ValidToken]).
func CheckToken[S ~string](field string, token S) *Error {
	switch {
	case token == "":
		return FieldError(InvalidRequest, field, "is required")
	case !events.ValidToken(string(token)):
		return FieldError(InvalidRequest, field, "must be 1 to 64 characters long and contain only a-z, 0-9, \"-\" and \"_\"")
	}
	return nil
}

// CheckOptionalToken is like [CheckToken], but accepts an empty token.
func CheckOptionalToken[S ~string](field string, token S) *Error {
	if token == "" {
		return nil
	}
	return CheckToken(field, token)
}

// CheckActor checks that an actor has the form "<tenant>/<principal>".
func CheckActor(field string, a events.Actor) *Error {
	t, p, ok := strings.Cut(string(a), "/")
	if !ok || !events.ValidToken(t) || !events.ValidToken(p) {
		return FieldError(InvalidRequest, field, "must have the form TENANT/PRINCIPAL")
	}
	return nil
}

// CheckAmounts checks that all unit names are valid and all amounts are between 0 and 2^53−1.
func CheckAmounts(field string, amounts events.Amounts) *Error {
	for unit, n := range amounts {
		if refusal := CheckToken(field, unit); refusal != nil {
			return FieldError(InvalidRequest, field, "a unit name must be 1 to 64 characters long and contain only a-z, 0-9, "+
				"\"-\" and \"_\"")
		}
		if refusal := CheckAmount(field+"."+string(unit), n); refusal != nil {
			return refusal
		}
	}
	return nil
}

// CheckAmount checks that n is between 0 and 2^53−1.
func CheckAmount(field string, n int64) *Error {
	if n < 0 || n > events.MaxAmount {
		return FieldError(InvalidRequest, field, "must be an integer from 0 to 2^53−1")
	}
	return nil
}

// CheckMS checks that a value is a valid duration in milliseconds. Zero means that the field is
// absent.
func CheckMS(field string, ms int64) *Error {
	if ms < 0 || ms > MaxMS {
		return FieldError(InvalidRequest, field, fmt.Sprintf("must be between 0 and %d milliseconds", MaxMS))
	}
	return nil
}

// CheckTime checks that a string is an RFC 3339 time or a date.
func CheckTime(field, text string) *Error {
	if text == "" {
		return FieldError(InvalidRequest, field, "is required")
	}
	if _, err := events.ParseTime(text); err != nil {
		return FieldError(InvalidRequest, field, err.Error())
	}
	return nil
}

// CheckOptionalTime is like [CheckTime], but accepts an empty string.
func CheckOptionalTime(field, text string) *Error {
	if text == "" {
		return nil
	}
	return CheckTime(field, text)
}

// CheckPosition checks that text is either empty or a valid log position.
func CheckPosition(field, text string) *Error {
	if text == "" {
		return nil
	}
	if _, err := events.ParsePosition(text); err != nil {
		return FieldError(InvalidRequest, field, "must be a log position, such as 1042.0")
	}
	return nil
}

// CheckOneOf checks that a value is one of the allowed values.
func CheckOneOf[S ~string](field string, word S, words ...S) *Error {
	list := make([]string, len(words))
	for i, w := range words {
		if word == w {
			return nil
		}
		list[i] = string(w)
	}
	return FieldError(InvalidRequest, field, "must be one of "+strings.Join(list, ", "))
}

func firstError(refusals ...*Error) *Error {
	for _, r := range refusals {
		if r != nil {
			return r
		}
	}
	return nil
}
