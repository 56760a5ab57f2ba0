package events

// ConfigApplied records that a revision of the owner's configuration directory has been loaded
// completely. Files of the same or a lower revision can no longer change the rules. It was added in
// log format 4.
type ConfigApplied struct {
	Revision int64 `json:"revision"` // chosen by the owner; it increases, but may have gaps
}

// Type implements [Data].
func (ConfigApplied) Type() Type { return TypeConfigApplied }

func (ConfigApplied) isData() {}
