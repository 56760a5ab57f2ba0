require("./suite.cjs")(globalThis, jest, require("@effectd/client"), require("@effectd/client/testing"));
