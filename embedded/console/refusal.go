package console

import (
	"net/http"
	"strings"

	"github.com/effectd/effectd/events/wire"
)

// refusalHeading returns the heading of an error page.
func refusalHeading(e *wire.Error) string {
	if e.Code == wire.CommitUnknown || e.Code == wire.WaitTimeout {
		return "The result is not known yet"
	}
	switch e.Code.Status() {
	case http.StatusBadRequest:
		return "The request is not valid"
	case http.StatusForbidden:
		return "This action is not allowed"
	case http.StatusNotFound:
		return "Nothing was found"
	}
	return "The request was not completed"
}

// formatRefusalSentence formats the message of e as a sentence, omitting the error code.
func formatRefusalSentence(e *wire.Error) string {
	text := strings.TrimSuffix(e.Message, ".") + "."
	switch {
	case strings.HasPrefix(text, "no such "):
		text = "There is " + text
	case e.Field != "" && strings.HasPrefix(text, "must "):
		text = "The value of “" + e.Field + "” " + text
	case e.Field != "":
		text = "Check “" + e.Field + "”: " + text
	case 'a' <= text[0] && text[0] <= 'z' && !strings.HasPrefix(text, "effectd"):
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return escapeForDisplay(text)
}
