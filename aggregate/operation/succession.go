package operation

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// This file relates a version to the earlier versions of its operation.

// parseAlsoAccept parses the earlier versions that stay open.
func (c *compiler) parseAlsoAccept(n *node, own int64) (versions []int64) {
	for _, item := range c.parseListItems(n, maxListItems) {
		versions = append(versions, c.parseIntValue(item, 1, events.MaxAmount, 0))
		if versions[len(versions)-1] >= own {
			c.errorf(item, "must be a version before %d", own)
		}
	}
	return versions
}

// CanClose reports whether c was registered in a log format in which it closes earlier versions.
func (c *Contract) CanClose() bool { return c.Format >= 9 }

// Closes reports whether c closes another version of its operation to new steps and changed payloads.
func (c *Contract) Closes(version int64) bool {
	return c.CanClose() && version < c.Version && !slices.Contains(c.alsoAccept, version)
}

// After returns the contract as it applies after the next lower version. A file adapter without a mode keeps that
// version's, so that the readers of its files do not lose access.
func (c *Contract) After(previous *Contract) *Contract {
	if c.file == nil || !c.file.inheritsMode || previous.file == nil || previous.file.mode == c.file.mode {
		return c
	}
	next, file := *c, *c.file
	file.mode = previous.file.mode
	next.file, next.original = &file, c
	return &next
}

// RefuseDroppedKey returns the error [UniqueDropped] for c, which lacks the business key of an earlier version.
func (c *Contract) RefuseDroppedKey(earlier *Contract) Faults {
	return c.toFaults([]Doubt{Doubt{Line: 1, Column: 1, Key: "unique", Hazard: UniqueDropped,
		Says: fmt.Sprintf("missing, although version %d has a business key, so a new step could repeat an action", earlier.Version),
		Next: fmt.Sprintf("keep the section, as in unique: {key: %q}", earlier.Unique.Key)}.withHazardName()})
}

// SafeguardsMissingFrom names the safeguards of c that a request avoids by naming an earlier version. The business
// key and the pacing are not among them, because those of the newest version govern every version.
func (c *Contract) SafeguardsMissingFrom(earlier *Contract) (missing []string) {
	for _, k := range c.conditions {
		if !slices.ContainsFunc(earlier.conditions, func(o condition) bool { return joinLines(o.source) == joinLines(k.source) }) {
			missing = append(missing, k.key)
		}
	}
	for _, unit := range c.Units {
		if !slices.Contains(earlier.Units, unit) {
			missing = append(missing, "cost."+string(unit))
		}
	}
	missing = append(missing, schemaComparison{}.findTightened("payload", c.schema, earlier.schema)...)
	if c.requiresPrecondition() && !earlier.requiresPrecondition() {
		missing = append(missing, "precondition.required")
	}
	if c.Payload != PayloadProtected {
		return missing
	}
	if earlier.Payload != PayloadProtected {
		return append(missing, "payload: protected")
	}
	for _, field := range earlier.Exposes {
		if !slices.Contains(c.Exposes, field) && !c.Lacks(field) {
			missing = append(missing, fmt.Sprintf("the protection of payload.%s", field))
		}
	}
	return missing
}

func (c *Contract) requiresPrecondition() bool {
	return c.Precondition != nil && c.Precondition.Required
}
