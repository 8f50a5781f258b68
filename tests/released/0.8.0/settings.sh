# New settings and their file, and the short help.
mkdir config
printf 'service: {preload: [acme, "shop-*"]}\ntracer: {busy_limit: 7}\n' >config/config.yml
ringward config >settings.txt 2>warnings.txt
grep -E '^service.preload +acme,shop-\* +FILE' settings.txt
grep 'tracer.busy_limit' warnings.txt
RINGWARD_TRACER_BUSY_LIMIT=9 prints '^tracer.busy_limit +9 +ENVIRONMENT' ringward config --config /dev/null
prints --authn-method ringward serve -h
