package events

// Fill sets a value to random contents. It is exported for tests of types from other packages.
var Fill = fill

// ReadsItself reports whether the codec decodes text without falling back to the library.
func (c Codec[T]) ReadsItself(text []byte) bool { return readWhole(c.decode, text, new(T)) }
