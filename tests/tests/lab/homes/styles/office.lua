-- Nothing can be traced, and the last pattern takes every number.
local phones = { ["201"] = "hall", ["202"] = "desk" }
extensions = {
    lua = {
        ["_2XX"] = function(_, number) app.Dial("PJSIP/" .. (phones[number] or "nobody")) end,
        ["_X."] = function(_, number) app.Dial("PJSIP/" .. number .. "@carrier") end,
    },
}
