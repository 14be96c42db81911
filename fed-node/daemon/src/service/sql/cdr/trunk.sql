(SELECT substr(name, instr(name, '/fed-line-') + 10, length(name) - instr(name, '/fed-line-') - 10) FROM (
    SELECT rtrim(replace(CASE
        WHEN callee_channel GLOB '[PI]*/fed-line-*' OR callee_channel GLOB 'IAX2/fed-unprobed-*' THEN callee_channel
        WHEN channel GLOB '[PI]*/fed-line-*' THEN channel
    END, 'IAX2/fed-unprobed-', 'IAX2/fed-line-'), '0123456789abcdef') AS name
))
