// The book in a real browser. The folder with its pages is the first argument.

import { address, check, run } from "./browser.mjs";

const open = (page, name) => page.goto(address(`${process.argv[2]}/${name}`));

await run({
  "every chapter opens with its title and its pictures": async (page) => {
    await open(page, "index.html");
    const chapters = await page.locator(".chapter a[href$='.html']").evaluateAll((links) => links.map((it) => [it.href, it.textContent]));
    check(chapters.length > 40, "the sidebar lists the chapters");
    for (const [link, title] of chapters) {
      await page.goto(link);
      check((await page.locator("main h1").textContent()) === title.trim(), `${link} has its title`);
      const pictures = await page.locator("main img").evaluateAll((images) => images.map((it) => it.naturalWidth));
      check(!pictures.includes(0), `${link} shows its pictures`);
    }
    return `${chapters.length} chapters`;
  },

  "a search for a log event leads to its cause": async (page) => {
    await open(page, "index.html");
    await page.keyboard.press("/");
    await page.locator("input[type=search]").pressSequentially("replicas_differ");
    await page.locator("a[href*='troubleshooting.html?highlight']").first().click();
    await page.waitForSelector("main td mark");
  },

  "a link to a source file shows that file": async (page) => {
    await open(page, "raft-core/docs/internals/figure2.html");
    await page.locator("main a", { hasText: "vote_for" }).first().click();
    await page.locator(".hljs-title", { hasText: "vote_for" }).first().waitFor();
  },

  "the playground runs inside its chapter": async (page) => {
    await open(page, "playground.html");
    await page.frameLocator("main iframe").locator("#circle .Leader").first().waitFor();
  },
});
