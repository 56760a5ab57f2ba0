package events

// Fill gives a value random contents, for tests of types that other packages have.
var Fill = fill

// ReadsItself reports whether the codec takes a text without the library.
func (c Codec[T]) ReadsItself(text []byte) bool { return readWhole(c.decode, text, new(T)) }
