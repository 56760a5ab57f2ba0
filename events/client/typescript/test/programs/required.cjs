module.exports = require("@effectd/client");
