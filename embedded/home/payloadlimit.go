package home

// NamesPayloadBytes reports whether the configuration file sets the size of the payload store.
func (c Config) NamesPayloadBytes() bool { return c.namedPayloadBytes }

// PayloadLimit returns the size that the payload store may reach beside a log of the given size. By
// default, that holds a payload of 1.6 KiB for each effect in the log, and more as payloads expire.
func (c Config) PayloadLimit(logBytes int64) int64 {
	if c.namedPayloadBytes {
		return int64(c.PayloadBytes)
	}
	return max(int64(c.PayloadBytes), logBytes/4)
}
