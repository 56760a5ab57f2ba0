package events

import (
	"errors"
	"slices"
	"strconv"
)

// MaxGroups is the maximum number of groups that a user can belong to.
const MaxGroups = 32

// CheckGroups validates a user's list of groups.
func CheckGroups(groups []string) error {
	if len(groups) > MaxGroups {
		return errors.New("a user can be in at most " + strconv.Itoa(MaxGroups) + " groups")
	}
	for i, g := range groups {
		if !ValidToken(g) {
			return errors.New("each group name must be 1 to 64 characters from a-z 0-9 - _")
		}
		if slices.Contains(groups[:i], g) {
			return errors.New(g + " is listed twice")
		}
	}
	return nil
}
