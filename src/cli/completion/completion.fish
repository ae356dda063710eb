# Completes sluice in fish. Each word is asked of sluice itself, which also knows the names in the cluster.
function __sluice_knows
    set -l words (commandline -opc) (commandline -ct)
    # A line is a candidate and, behind a tab, its description. The last line is an order to kubectl.
    set -g __sluice_found ($words[1] __complete $words[2..] 2>/dev/null | string match --invert ':*')
    test (count $__sluice_found) -gt 0
end
# Where sluice knows nothing, fish offers files.
complete -c sluice -n __sluice_knows -f -a '$__sluice_found'
